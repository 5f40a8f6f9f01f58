//! Reads etcd's command line from the manifest of a static pod.

use std::path::{Path, PathBuf};

use serde_json::Value;

/// The variables that say where a member and its data are.
const LOCATING: [&str; 5] = [
    "ETCD_NAME",
    "ETCD_DATA_DIR",
    "ETCD_WAL_DIR",
    "ETCD_CONFIG_FILE",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS",
];

/// A value that only the kubelet knows has the form `$(NAME)`.
pub(super) struct Container {
    pub(super) arguments: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
    /// The directories of the host that its pod has.
    pub(super) volumes: Vec<PathBuf>,
}

/// Takes the container that runs etcd. Paths in its volumes become those of the host.
pub(super) fn read(yaml: &str) -> Result<Container, String> {
    let pod: Value = etcd_config::parse_yaml(yaml)?;
    let runs_etcd = |container: &&Value| {
        let program = container["command"][0].as_str().unwrap_or_default();
        matches!(program.rsplit('/').next(), Some("etcd" | "etcd-server"))
    };
    let container = list(&pod["spec"]["containers"]).find(runs_etcd);
    let container = container.ok_or(
        "no container has the command etcd: leave --manifest out, and give its flags after --",
    )?;
    let mut environment: Vec<(String, String)> = Vec::new();
    let expand = |text: &str, environment: &[(String, String)]| {
        let variables = environment.iter();
        variables.fold(text.to_owned(), |text, (name, it)| text.replace(&format!("$({name})"), it))
    };
    for variable in list(&container["env"]) {
        let name = variable["name"].as_str().unwrap_or_default();
        if let Some(value) = variable["value"].as_str() {
            environment.push((name.to_owned(), expand(value, &environment)));
        } else if variable["valueFrom"].is_object() && LOCATING.contains(&name) {
            environment.push((name.to_owned(), format!("$({name})")));
        }
    }
    let on_host = |text: &str| {
        let (scheme, path) = text.strip_prefix("file://").map_or(("", text), |it| ("file://", it));
        host_path(&pod, container, Path::new(path))
            .map_or(text.to_owned(), |it| format!("{scheme}{}", it.display()))
    };
    let words = list(&container["command"]).skip(1).chain(list(&container["args"]));
    let words = words.filter_map(Value::as_str).map(|word| expand(word, &environment));
    let arguments = words.map(|word| match word.split_once('=') {
        Some((flag, value)) => format!("{flag}={}", on_host(value)),
        None => on_host(&word),
    });
    let arguments = arguments.collect();
    let environment = environment.into_iter().map(|(name, it)| (name, on_host(&it))).collect();
    let volumes = list(&pod["spec"]["volumes"]).filter_map(|it| it["hostPath"]["path"].as_str());
    Ok(Container { arguments, environment, volumes: volumes.map(PathBuf::from).collect() })
}

fn host_path(pod: &Value, container: &Value, path: &Path) -> Option<PathBuf> {
    let mounts = list(&container["volumeMounts"])
        .filter_map(|mount| Some((mount, path.strip_prefix(mount["mountPath"].as_str()?).ok()?)));
    let (mount, rest) = mounts.min_by_key(|(_, rest)| rest.as_os_str().len())?;
    let volume = list(&pod["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"])?;
    let root = Path::new(volume["hostPath"]["path"].as_str()?);
    let below = mount["subPath"].as_str().or(mount["subPathExpr"].as_str());
    Some(root.join(below.unwrap_or_default()).join(rest).components().collect())
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_expanded_and_paths_are_those_of_the_host() {
        let yaml = "spec:
  containers:
    - command: [sidecar]
    - command: [/bin/etcd, --name=$(NODE), --data-dir=/data]
      args: [--wal-dir, /data/wal/1, --cert-file=/database]
      env: [{name: NODE, value: m1}]
      volumeMounts: [{name: a, mountPath: /data}, {name: b, mountPath: /data/wal}]
  volumes: [{name: a, hostPath: {path: /a}}, {name: b, hostPath: {path: /b}}]";
        let arguments = read(yaml).expect("a pod").arguments.join(" ");
        assert_eq!(arguments, "--name=m1 --data-dir=/a --wal-dir /b/1 --cert-file=/database");
        assert!(read("kind: Service").is_err());
    }
}
