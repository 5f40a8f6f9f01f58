//! Tests the static pod that replaces etcd on a control plane, with certificates like kubeadm's.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context, Result};

use super::RunContext;
use super::certificates::Authority;
use super::client::Client;
use super::network::Network;
use super::pod::Pod;
use super::sandbox::{LaunchSpec, Role, SandboxedProcess};
use super::yaml_documents::{Documents, name};

/// The manifest.
pub(crate) const FILE: &str = "kubeadm/etcd.yaml";
/// The file mode of kubeadm's keys.
const KEY_MODE: u32 = 0o600;

/// The path, in the member's root file system, of the etcd that is being replaced.
const ETCD: &str = "/usr/local/bin/etcd-3.7.5";

/// Runs the pod in a namespace that has its address, and uses it as kube-apiserver would.
pub(crate) fn run(context: &RunContext) -> Result<()> {
    let documents = Documents::read(&context.deploy.join(FILE))?;
    let document = documents.only("Pod")?;
    let pod = Pod {
        name: name(document).to_owned(),
        namespace: document["metadata"]["namespace"].as_str().unwrap_or_default().to_owned(),
        spec: &document["spec"],
    };
    let image = &context.image;
    let command = pod.command(image)?;
    let flag = |wanted: &str| {
        let wanted = format!("--{wanted}=");
        let value = command.iter().find_map(|argument| argument.strip_prefix(&wanted));
        value.with_context(|| format!("{FILE} does not set {wanted}"))
    };
    let address = host(flag("initial-advertise-peer-urls")?)?;
    let directory = context.scratch.join("static-pod");
    super::clear(&directory)?;
    let hosts_file = directory.join("hosts");
    fs::write(&hosts_file, "127.0.0.1 localhost\n")?;
    let root = image.root(&directory.join("root"))?;
    let authority = Authority::new()?;
    let node = flag("name")?;
    let node_address = address.to_string();
    let alt_names = [node, "localhost", &node_address, "127.0.0.1", "::1"];
    let client = authority.issue_for("kube-apiserver-etcd-client", &[])?.save(&directory)?;
    for prefix in ["", "peer-"] {
        let issued = authority.issue_for(node, &alt_names)?;
        for (file, text) in [
            ("cert-file", &issued.certificate),
            ("key-file", &issued.key),
            ("trusted-ca-file", &issued.authority),
        ] {
            root.write_file(flag(&format!("{prefix}{file}"))?, text, (0, 0), KEY_MODE)?;
        }
    }
    root.create_directory(flag("data-dir")?, (0, 0), 0o700)?;
    let network = Network::new(&[address])?;
    let kubelet = Client {
        etcdctl: &context.tools.etcdctl,
        namespace: network.name(0),
        hosts_file: &hosts_file,
        identity: Some(&client),
    };
    fs::copy(&context.tools.etcd, root.path(ETCD)).context("copying etcd")?;
    super::image::add_libraries(&context.tools.etcd, &root.host_path)?;
    let log = directory.join("log");
    let endpoints: Vec<_> = flag("listen-client-urls")?.split(',').map(str::to_owned).collect();
    // Runs etcd first. This server then migrates etcd's data, and finally restarts on its own data.
    for (program, key) in [(ETCD, "etcd"), (&command[0], "first"), (&command[0], "again")] {
        let launch = LaunchSpec {
            role: Role::Container,
            namespace: network.name(0),
            root: &root.host_path,
            directory: &image.directory,
            user: pod.user(image)?,
            command: &[&[program.to_owned()], &command[1..]].concat(),
            environment: &pod.environment()?,
        };
        let mut member = SandboxedProcess::start(&launch, &log)?;
        pod.wait(&mut member, &node_address, &kubelet)?;
        kubelet.put_and_get(&endpoints, key)?;
        kubelet.get(&endpoints, "etcd")?;
        for urls in ["listen-client-urls", "listen-peer-urls"] {
            Client { identity: None, ..kubelet }.check_refused(flag(urls)?)?;
        }
        member.stop(pod.grace_period())?;
    }
    say!("The static pod took over an etcd's data and served on {}", endpoints.join(" and "));
    Ok(())
}

/// The address in a URL.
fn host(url: &str) -> Result<Ipv4Addr> {
    let host = url.split("://").nth(1).and_then(|rest| rest.rsplit_once(':'));
    let (host, _) = host.with_context(|| format!("{url} has no address and port"))?;
    host.parse().with_context(|| format!("{url} has no address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_a_url_is_found() {
        assert_eq!(host("https://192.0.2.10:2380").unwrap(), Ipv4Addr::new(192, 0, 2, 10));
        assert!(host("https://etcd-0:2380").is_err());
    }
}
