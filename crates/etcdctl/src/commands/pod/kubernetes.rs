//! Reads the release's objects from the Kubernetes API, as the pod's service account.

use std::path::Path;
use std::time::Duration;
use std::{env, fmt, fs};

use bytes::Bytes;
use etcd_transport::{DialOptions, Dialer, Tls};
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde_json::Value;

/// Where the kubelet mounts the service account. It replaces the token before that expires.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum Error {
    /// The account is gone, as after an uninstallation.
    NoAccount(String),
    /// This may pass, or be mended.
    Failed(String),
}

pub(super) struct StatefulSet {
    pub(super) replicas: u32,
    /// Of the peer URLs in its template.
    pub(super) peer_scheme: Option<String>,
}

/// `None` if it does not exist, or is being deleted.
pub(super) async fn statefulset(name: &str) -> Result<Option<StatefulSet>, Error> {
    let set = get("apis/apps/v1", &format!("/statefulsets/{name}")).await?;
    let Some(set) = set.filter(|set| !is_deleted(set)) else { return Ok(None) };
    let replicas = set["spec"]["replicas"].as_u64().and_then(|it| u32::try_from(it).ok());
    let replicas = replicas.ok_or_else(|| failed("the response has no replicas"))?;
    let containers = set["spec"]["template"]["spec"]["containers"].as_array();
    let variables = containers.into_iter().flatten().filter_map(|it| it["env"].as_array());
    let urls = variables.flatten().rfind(|it| it["name"] == "ETCD_INITIAL_ADVERTISE_PEER_URLS");
    let scheme = urls.and_then(|it| Some(it["value"].as_str()?.split_once("://")?.0));
    Ok(Some(StatefulSet { replicas, peer_scheme: scheme.map(str::to_owned) }))
}

/// The grace period of a pod that was deleted, and still exists.
pub(super) async fn grace_period(pod: &str) -> Result<Option<Duration>, Error> {
    let pod = get("api/v1", &format!("/pods/{pod}")).await?.filter(is_deleted);
    let seconds = pod.map(|pod| pod["metadata"]["deletionGracePeriodSeconds"].as_u64());
    Ok(seconds.map(|seconds| Duration::from_secs(seconds.unwrap_or(0))))
}

pub(super) async fn has_claim(name: &str) -> Result<bool, Error> {
    Ok(get("api/v1", &format!("/persistentvolumeclaims/{name}")).await?.is_some())
}

/// Kubernetes then deletes the pods before their StatefulSet.
pub(super) async fn is_namespace_deleted() -> Result<bool, Error> {
    Ok(get("api/v1", "").await?.is_none_or(|namespace| is_deleted(&namespace)))
}

fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// Returns the object at this path below the pod's namespace, if it exists.
async fn get(group: &str, path: &str) -> Result<Option<Value>, Error> {
    let read = |file: &str| {
        let path = Path::new(ACCOUNT).join(file);
        fs::read_to_string(&path).map_err(|error| {
            Error::NoAccount(format!(
                "{}: {error}; mount the service account's token",
                path.display()
            ))
        })
    };
    let token = HeaderValue::from_str(&format!("Bearer {}", read("token")?.trim()));
    let headers = HeaderMap::from_iter([(AUTHORIZATION, token.map_err(failed)?)]);
    let path = format!("/{group}/namespaces/{}{path}", read("namespace")?.trim());
    let tls = Tls { trusted_ca_file: Some(Path::new(ACCOUNT).join("ca.crt")), ..Tls::default() };
    let tls = Some(tls.client().map_err(failed)?);
    let dialer = Dialer::new(DialOptions { tls, ..DialOptions::default() });
    let response = dialer.get_with(&address()?, &path, headers, Bytes::new(), TIMEOUT).await;
    let response = response.map_err(|error| {
        failed(format!("{error}; if this lasts, check networkPolicy.apiServerPorts"))
    })?;
    match response.status() {
        StatusCode::OK => serde_json::from_slice(response.body()).map_err(failed),
        StatusCode::NOT_FOUND => Ok(None),
        status @ StatusCode::UNAUTHORIZED => Err(Error::NoAccount(format!("{path}: {status}"))),
        status @ StatusCode::FORBIDDEN => {
            Err(failed(format!("{path}: {status}; apply the chart's Role and RoleBinding")))
        }
        status => Err(failed(format!("{path}: {status}"))),
    }
}

fn address() -> Result<String, Error> {
    let variable =
        |name| env::var(name).map_err(|_| Error::NoAccount(format!("{name} is not set")));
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
        let (Error::NoAccount(reason) | Error::Failed(reason)) = self;
        write!(formatter, "the Kubernetes API: {reason}")
    }
}
