//! What a pod needs to know of Kubernetes' objects.

use std::time::Duration;

use serde_json::Value;

/// The name of the container that runs the member.
const CONTAINER: &str = "etcd";

pub(super) struct StatefulSet {
    pub(super) replicas: u32,
    /// Of the peer URLs in its template.
    pub(super) peer_scheme: Option<String>,
    /// Whether its template has root's password.
    pub(super) has_password: bool,
    pub(super) is_persistent: bool,
    /// The revision that any new pod gets, while Kubernetes is updating the pods to it.
    pub(super) pending_revision: Option<String>,
    /// The last recovery that procedures.sh has announced.
    pub(super) recovery: Option<String>,
    /// A recovery's id and a number, which procedures.sh keeps changing while it waits for the first pod.
    pub(super) heartbeat: Option<String>,
}

pub(super) struct PodObject {
    pub(super) uid: String,
    pub(super) resource_version: String,
    /// Of the template that it was made from.
    pub(super) revision: String,
    /// `None` unless it was deleted.
    pub(super) grace_period: Option<Duration>,
    pub(super) is_ready: bool,
    pub(super) restarts: u64,
    pub(super) container: Container,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Container {
    Running,
    /// It has never started, or cannot start again, for this reason.
    Stuck(String),
    /// It has run, and may do so again at any moment.
    Ended,
}

impl StatefulSet {
    pub(super) fn parse(set: &Value) -> Option<StatefulSet> {
        let (spec, status) = (&set["spec"], &set["status"]);
        let replicas = u32::try_from(spec["replicas"].as_u64()?).ok()?;
        let variables = &named(&spec["template"]["spec"]["containers"], CONTAINER)["env"];
        let urls = named(variables, "ETCD_INITIAL_ADVERTISE_PEER_URLS")["value"].as_str();
        let is_updating = spec["updateStrategy"]["rollingUpdate"]["partition"] == 0
            && status["observedGeneration"] == set["metadata"]["generation"]
            && status["updatedReplicas"] != status["replicas"];
        let revision = status["updateRevision"].as_str().filter(|_| is_updating);
        let annotation = |name| set["metadata"]["annotations"][name].as_str().map(str::to_owned);
        Some(StatefulSet {
            replicas,
            peer_scheme: urls.and_then(|urls| Some(urls.split_once("://")?.0.to_owned())),
            has_password: !named(variables, "ETCDCTL_PASSWORD").is_null(),
            is_persistent: !spec["volumeClaimTemplates"][0].is_null(),
            pending_revision: revision.map(str::to_owned),
            recovery: annotation("etcd-rust/recovery"),
            heartbeat: annotation("etcd-rust/heartbeat"),
        })
    }
}

impl PodObject {
    pub(super) fn parse(pod: &Value) -> PodObject {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let metadata = &pod["metadata"];
        let status = named(&pod["status"]["containerStatuses"], CONTAINER);
        let has_run = status["state"]["terminated"].is_object()
            || status["lastState"]["terminated"].is_object();
        let container = match status["state"]["waiting"]["reason"].as_str() {
            _ if status["state"]["running"].is_object() => Container::Running,
            None | Some("ContainerCreating" | "PodInitializing") if has_run => Container::Ended,
            reason => Container::Stuck(reason.unwrap_or("Pending").to_owned()),
        };
        let seconds = metadata["deletionGracePeriodSeconds"].as_u64().unwrap_or(0);
        PodObject {
            uid: text(&metadata["uid"]),
            resource_version: text(&metadata["resourceVersion"]),
            revision: text(&metadata["labels"]["controller-revision-hash"]),
            grace_period: is_deleted(pod).then_some(Duration::from_secs(seconds)),
            is_ready: status["ready"] == true,
            restarts: status["restartCount"].as_u64().unwrap_or(0),
            container,
        }
    }
}

pub(super) fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// The last item of the list with this name, or null.
fn named<'v>(list: &'v Value, name: &str) -> &'v Value {
    list.as_array().into_iter().flatten().rfind(|it| it["name"] == name).unwrap_or(&Value::Null)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_is_stuck_unless_it_runs_or_is_about_to_run_again() {
        let waiting = |reason| json!({"waiting": {"reason": reason}});
        let stuck = |reason: &str| Container::Stuck(reason.to_owned());
        let ended = json!({"terminated": {}});
        for (state, last, expected) in [
            (json!(null), &json!({}), stuck("Pending")),
            (waiting("ContainerCreating"), &json!({}), stuck("ContainerCreating")),
            (waiting("ContainerCreating"), &ended, Container::Ended),
            (waiting("CrashLoopBackOff"), &ended, stuck("CrashLoopBackOff")),
            (ended.clone(), &json!({}), Container::Ended),
            (json!({"running": {}}), &ended, Container::Running),
        ] {
            let status = json!({"name": "etcd", "state": state, "lastState": last});
            let pod = PodObject::parse(&json!({"status": {"containerStatuses": [status]}}));
            assert_eq!(pod.container, expected);
        }
    }

    #[test]
    fn a_revision_is_pending_only_if_a_new_pod_would_get_it() {
        for (partition, observed, updated, expected) in [
            (json!(0), 2, 1, Some("new")),
            (json!(0), 2, 3, None),
            (json!(0), 1, 1, None),
            (json!(2), 2, 1, None),
            (json!(null), 2, 1, None),
        ] {
            let set = StatefulSet::parse(&json!({
                "metadata": {"generation": 2},
                "spec": {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": partition}}},
                "status": {
                    "observedGeneration": observed, "replicas": 3, "updatedReplicas": updated,
                    "updateRevision": "new",
                },
            }));
            assert_eq!(set.unwrap().pending_revision.as_deref(), expected);
        }
    }
}
