//! Calls the Kubernetes API, as the pod's service account.

use std::path::Path;
use std::time::Duration;
use std::{env, fmt};

use bytes::Bytes;
use chrono::{SecondsFormat, Utc};
use etcd_input::{MAX_FILE_BYTES, read_text};
use etcd_transport::{DialOptions, Dialer, Tls};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, Response, StatusCode};
use serde_json::{Value, json};

use super::objects::{PodObject, StatefulSet, is_deleted};

/// Where the kubelet mounts the service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum Error {
    /// The token ends with its pod and its account. In a deleted pod it may also expire, after twelve minutes or more.
    Unauthorized,
    /// This may pass, or be mended.
    Failed(String),
}

/// `None` if it does not exist, or is being deleted.
pub(super) async fn statefulset(name: &str) -> Result<Option<StatefulSet>, Error> {
    let set = get("apis/apps/v1", &format!("/statefulsets/{name}")).await?;
    let Some(set) = set.filter(|set| !is_deleted(set)) else { return Ok(None) };
    StatefulSet::parse(&set).map(Some).ok_or_else(|| failed("the response has no replicas"))
}

pub(super) async fn pod(name: &str) -> Result<Option<PodObject>, Error> {
    Ok(get("api/v1", &format!("/pods/{name}")).await?.as_ref().map(PodObject::parse))
}

/// The grace period of a pod that was deleted, and still exists.
pub(super) async fn grace_period(name: &str) -> Result<Option<Duration>, Error> {
    Ok(pod(name).await?.and_then(|pod| pod.grace_period))
}

pub(super) async fn has_claim(name: &str) -> Result<bool, Error> {
    Ok(get("api/v1", &format!("/persistentvolumeclaims/{name}")).await?.is_some())
}

/// Kubernetes then deletes the pods before their StatefulSet.
pub(super) async fn is_namespace_deleted() -> Result<bool, Error> {
    Ok(get("api/v1", "").await?.is_none_or(|namespace| is_deleted(&namespace)))
}

/// Fails if the pod has changed since it was read. Unlike a deletion, this respects the disruption budget.
pub(super) async fn evict(name: &str, pod: &PodObject) -> Result<(), Error> {
    let preconditions = json!({"uid": pod.uid, "resourceVersion": pod.resource_version});
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": name},
        "deleteOptions": {"preconditions": preconditions},
    });
    call(Method::POST, "api/v1", &format!("/pods/{name}/eviction"), &eviction).await.map(drop)
}

/// Sets one entry of a ConfigMap, if that exists.
pub(super) async fn set_entry(name: &str, key: &str, value: &str) -> Result<(), Error> {
    let patch = json!({"data": {key: value}});
    call(Method::PATCH, "api/v1", &format!("/configmaps/{name}"), &patch).await.map(drop)
}

/// Replaces the pod's one event. `None` says that it waits no more.
pub(super) async fn set_waiting(name: &str, reason: Option<&str>) -> Result<(), Error> {
    let Some(PodObject { uid, .. }) = pod(name).await? else { return Ok(()) };
    let now = Utc::now().to_rfc3339_opts(SecondsFormat::Secs, true);
    let event = json!({
        "metadata": {"name": format!("{name}.waiting")},
        "involvedObject":
            {"apiVersion": "v1", "kind": "Pod", "namespace": namespace()?, "name": name, "uid": uid},
        "type": if reason.is_some() { "Warning" } else { "Normal" },
        "reason": if reason.is_some() { "Waiting" } else { "Continued" },
        "message": reason.unwrap_or("the wait is over"),
        "source": {"component": "etcdctl"},
        "firstTimestamp": now,
        "lastTimestamp": now,
    });
    // Create the event with PUT, because a role that is restricted to named objects cannot allow a
    // POST.
    call(Method::PUT, "api/v1", &format!("/events/{name}.waiting"), &event).await.map(drop)
}

/// What this pod has said that it waits for.
pub(super) async fn waiting(name: &str, pod: &PodObject) -> Result<Option<String>, Error> {
    let event = get("api/v1", &format!("/events/{name}.waiting")).await?;
    let event =
        event.filter(|it| it["involvedObject"]["uid"] == pod.uid && it["type"] == "Warning");
    Ok(event.and_then(|event| Some(event["message"].as_str()?.to_owned())))
}

async fn get(group: &str, path: &str) -> Result<Option<Value>, Error> {
    let body = call(Method::GET, group, path, &Value::Null).await?;
    body.map(|body| serde_json::from_slice(&body).map_err(failed)).transpose()
}

/// Calls this path below the pod's namespace. Returns `None` if the object does not exist.
async fn call(
    method: Method,
    group: &str,
    path: &str,
    body: &Value,
) -> Result<Option<Bytes>, Error> {
    let path = format!("/{group}/namespaces/{}{path}", namespace()?);
    let response = send(&method, &path, body).await?;
    match response.status() {
        status if status.is_success() => Ok(Some(response.into_body())),
        StatusCode::NOT_FOUND => Ok(None),
        StatusCode::UNAUTHORIZED => Err(Error::Unauthorized),
        StatusCode::FORBIDDEN => {
            Err(failed(format!("{path}: forbidden; apply the chart's Role and RoleBinding")))
        }
        status => Err(failed(format!("{path}: {status}"))),
    }
}

async fn send(method: &Method, path: &str, body: &Value) -> Result<Response<Bytes>, Error> {
    let token = read(&Path::new(ACCOUNT).join("token"))?;
    let tls = Tls { trusted_ca_file: Some(Path::new(ACCOUNT).join("ca.crt")), ..Tls::default() };
    let tls = Some(tls.client().map_err(failed)?);
    let dialer = Dialer::new(DialOptions { tls, ..DialOptions::default() });
    let content_type = match *method {
        Method::PATCH => "application/merge-patch+json",
        _ => "application/json",
    };
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, content_type);
    let request = request.header(AUTHORIZATION, format!("Bearer {token}")).body(body);
    dialer.request(&address()?, request.map_err(failed)?, TIMEOUT).await.map_err(|error| {
        failed(format!("{error}; if this lasts, check networkPolicy.apiServerPorts"))
    })
}

fn namespace() -> Result<String, Error> {
    read(&Path::new(ACCOUNT).join("namespace"))
}

fn read(path: &Path) -> Result<String, Error> {
    read_text(path, MAX_FILE_BYTES).map(|text| text.trim().to_owned()).map_err(|error| {
        failed(format!("{}: {error}; mount the service account's token", path.display()))
    })
}

fn address() -> Result<String, Error> {
    let variable = |name| env::var(name).map_err(|_| failed(format!("{name} is not set")));
    let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    Ok(match host.contains(':') {
        true => format!("https://[{host}]:{port}"),
        false => format!("https://{host}:{port}"),
    })
}

fn failed(reason: impl ToString) -> Error {
    Error::Failed(reason.to_string())
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unauthorized => write!(formatter, "the Kubernetes API refuses this pod's token"),
            Error::Failed(reason) => write!(formatter, "the Kubernetes API: {reason}"),
        }
    }
}
