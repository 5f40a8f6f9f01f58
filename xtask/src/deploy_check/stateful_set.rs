//! Tests the StatefulSet: runs its pods as rendered, with the DNS names that its service gives
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::RunContext;
use super::certificates::Authority;
use super::client::{Client, Identity};
use super::image::RootFs;
use super::metrics;
use super::network::Network;
use super::pod::Pod;
use super::sandbox::{LaunchSpec, Role, SandboxedProcess};
use super::yaml_documents::{Documents, name};

/// The address of the first pod. The client has the address before it.
const FIRST_ADDRESS: [u8; 4] = [10, 96, 0, 11];
/// The secret of the jobs.
const CLIENT_SECRET: &str = "etcd-client-tls";
/// The error that a member logs when it starts after losing its data.
const LOST_DATA_ERROR: &str = "has already been bootstrapped";

/// Fails unless both contain the same StatefulSet.
pub(crate) fn check_same(one: &Documents, other: &Documents) -> Result<()> {
    let same = one.only("StatefulSet")? == other.only("StatefulSet")?;
    ensure!(same, "tls-secret and tls-cert-manager render different StatefulSets");
    Ok(())
}

/// Fails if the NetworkPolicy keeps the pods from a DNS cache on their node, which no selector matches.
fn check_dns_egress(documents: &Documents) -> Result<()> {
    let rules = documents.only("NetworkPolicy")?["spec"]["egress"].as_array().into_iter().flatten();
    let to_anywhere = rules.filter(|rule| rule["to"].is_null());
    let ports: Vec<_> = to_anywhere.filter_map(|rule| rule["ports"].as_array()).flatten().collect();
    for protocol in ["UDP", "TCP"] {
        let is_open = ports.iter().any(|port| port["port"] == 53 && port["protocol"] == protocol);
        ensure!(is_open, "the NetworkPolicy blocks node-local DNS over {protocol}");
    }
    Ok(())
}

/// Runs all pods, uses them, stops and starts them, and returns the metrics that they expose.
pub(crate) fn run(context: &RunContext, documents: &Documents) -> Result<BTreeSet<String>> {
    let cluster = Cluster::prepare(context, documents)?;
    let client = cluster.client();
    let mut members = Vec::new();
    for number in 0..cluster.pods.len() {
        members.push(cluster.start(number)?);
    }
    for (number, member) in members.iter_mut().enumerate() {
        cluster.wait(number, member)?;
    }
    let endpoints = cluster.endpoints()?;
    client.put_and_get(&endpoints, "founded")?;
    if client.identity.is_some() {
        Client { identity: None, ..client }.check_refused(&endpoints.join(","))?;
        client
            .check_refused(&cluster.pods[0].environment()?["ETCD_INITIAL_ADVERTISE_PEER_URLS"])?;
    }
    let mut exposed = BTreeSet::new();
    for number in 0..members.len() {
        let port = cluster.pods[number].port("metrics")?;
        let url = format!("http://{}:{port}/metrics", cluster.addresses[number]);
        exposed.extend(metrics::exposed(&client.fetch(&url)?));
    }
    // Simulates a rolling update: each pod in turn restarts with its data.
    for number in 0..members.len() {
        members.remove(number).stop(cluster.pods[number].grace_period())?;
        members.insert(number, cluster.start(number)?);
        cluster.wait(number, &mut members[number])?;
    }
    client.put_and_get(&endpoints, "updated")?;
    let last = members.len() - 1;
    members.remove(last).stop(cluster.pods[last].grace_period())?;
    cluster.wipe_volume(last)?;
    let log = cluster.start(last)?.wait_for_failure(cluster.pods[last].grace_period())?;
    ensure!(
        log.contains(LOST_DATA_ERROR),
        "a member without its data did not refuse to start:\n{log}"
    );
    client.put_and_get(&endpoints[..last], "degraded")?;
    for (number, member) in members.into_iter().enumerate() {
        member.stop(cluster.pods[number].grace_period())?;
    }
    say!(
        "{} pods served, survived a rolling update, and detected a lost volume",
        cluster.pods.len()
    );
    Ok(exposed)
}

/// The pods with their network and file systems.
struct Cluster<'a> {
    context: &'a RunContext,
    documents: &'a Documents,
    pods: Vec<Pod<'a>>,
    addresses: Vec<Ipv4Addr>,
    roots: Vec<RootFs>,
    network: Network,
    hosts_file: PathBuf,
    identity: Option<Identity>,
    directory: PathBuf,
}

impl<'a> Cluster<'a> {
    fn prepare(context: &'a RunContext, documents: &'a Documents) -> Result<Cluster<'a>> {
        check_dns_egress(documents)?;
        let set = documents.only("StatefulSet")?;
        ensure!(
            set["spec"]["updateStrategy"]["type"] == "OnDelete",
            "a changed template could stop a member while another is down"
        );
        let count = set["spec"]["replicas"].as_u64().context("replicas are not a number")?;
        let namespace =
            set["metadata"]["namespace"].as_str().context("the set has no namespace")?;
        let domain = domain(documents, set, namespace)?;
        let mut pods = Vec::new();
        for number in 0..count {
            pods.push(Pod {
                name: format!("{}-{number}", name(set)),
                namespace: namespace.to_owned(),
                spec: &set["spec"]["template"]["spec"],
            });
        }
        for pod in &pods {
            let is_compacted = pod.environment()?.contains_key("ETCD_AUTO_COMPACTION_RETENTION");
            ensure!(is_compacted, "without compaction, history would fill the quota");
        }
        let [a, b, c, first] = FIRST_ADDRESS;
        let addresses: Vec<_> =
            (first..).zip(&pods).map(|(d, _)| Ipv4Addr::new(a, b, c, d)).collect();
        let client_address = Ipv4Addr::new(a, b, c, first - 1);
        let network = Network::new(&[&[client_address], &addresses[..]].concat())?;
        let directory = context.scratch.join("stateful-set");
        super::clear(&directory)?;
        let mut text = "127.0.0.1 localhost\n".to_owned();
        for (pod, address) in pods.iter().zip(&addresses) {
            let full = format!("{}.{domain}", pod.name);
            text.push_str(&format!("{address} {full}.cluster.local {full}\n"));
        }
        let hosts_file = directory.join("hosts");
        fs::write(&hosts_file, &text)?;
        let authority = Authority::new()?;
        let identity = match secret(documents, CLIENT_SECRET) {
            Some(certificate) => Some(authority.issue(&certificate["spec"])?.save(&directory)?),
            None => None,
        };
        let mut roots = Vec::new();
        for pod in &pods {
            let root = context.image.root(&directory.join(&pod.name))?;
            root.write_file("/etc/hosts", &text, (0, 0), 0o644)?;
            mount(&root, documents, pod, &authority)?;
            roots.push(root);
        }
        Ok(Cluster {
            context,
            documents,
            pods,
            addresses,
            roots,
            network,
            hosts_file,
            identity,
            directory,
        })
    }

    fn client(&self) -> Client<'_> {
        Client {
            etcdctl: &self.context.tools.etcdctl,
            namespace: self.network.name(0),
            hosts_file: &self.hosts_file,
            identity: self.identity.as_ref(),
        }
    }

    fn start(&self, number: usize) -> Result<SandboxedProcess> {
        let (pod, image) = (&self.pods[number], &self.context.image);
        let launch = LaunchSpec {
            role: Role::Container,
            namespace: self.network.name(number + 1),
            root: &self.roots[number].host_path,
            directory: &image.directory,
            user: pod.user(image)?,
            command: &pod.command(image)?,
            environment: &environment(self.documents, pod)?,
        };
        SandboxedProcess::start(&launch, &self.directory.join(format!("{}.log", pod.name)))
    }

    /// Waits until a pod is ready. Kubelets probe from the pod's node; here, from its namespace.
    fn wait(&self, number: usize, member: &mut SandboxedProcess) -> Result<()> {
        let kubelet = Client { namespace: self.network.name(number + 1), ..self.client() };
        self.pods[number].wait(member, &self.addresses[number].to_string(), &kubelet)
    }

    /// Returns the advertised client URLs.
    fn endpoints(&self) -> Result<Vec<String>> {
        let urls = self.pods.iter().map(|pod| {
            let urls = pod.environment()?.remove("ETCD_ADVERTISE_CLIENT_URLS");
            urls.with_context(|| format!("{} advertises no client URLs", pod.name))
        });
        urls.collect()
    }

    fn wipe_volume(&self, number: usize) -> Result<()> {
        let pod = &self.pods[number];
        for (mount, _) in mounts(pod)?.iter().filter(|(_, volume)| volume.is_none()) {
            volume(&self.roots[number], pod, mount)?;
        }
        Ok(())
    }
}

/// Returns the pod's variables, including those from ConfigMaps.
fn environment(documents: &Documents, pod: &Pod<'_>) -> Result<BTreeMap<String, String>> {
    let mut environment = BTreeMap::new();
    for source in pod.container()?["envFrom"].as_array().into_iter().flatten() {
        let wanted = &source["configMapRef"];
        match documents.of_kind("ConfigMap").find(|map| wanted["name"] == name(map)) {
            Some(map) => environment.append(&mut serde_json::from_value(map["data"].clone())?),
            None => ensure!(wanted["optional"] == true, "there is no ConfigMap {}", wanted["name"]),
        }
    }
    environment.extend(pod.environment()?);
    Ok(environment)
}

/// Returns the pods' DNS domain. Checks that the service also publishes pods that are not ready.
fn domain(documents: &Documents, set: &Value, namespace: &str) -> Result<String> {
    let wanted = set["spec"]["serviceName"].as_str().context("the set names no service")?;
    let service = documents.of_kind("Service").find(|service| name(service) == wanted);
    let spec = &service.with_context(|| format!("there is no service {wanted}"))?["spec"];
    if spec["clusterIP"] != "None" || spec["publishNotReadyAddresses"] != true {
        bail!("the service {wanted} must be headless and name pods that are not ready yet");
    }
    let labels = &set["spec"]["template"]["metadata"]["labels"];
    for (label, value) in spec["selector"].as_object().into_iter().flatten() {
        ensure!(labels[label] == *value, "the service {wanted} does not select the set's pods");
    }
    Ok(format!("{wanted}.{namespace}.svc"))
}

/// Returns each mount path, with the secret's name if the volume is a secret.
fn mounts(pod: &Pod<'_>) -> Result<Vec<(String, Option<String>)>> {
    let volumes = pod.spec["volumes"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut mounts = Vec::new();
    for mount in pod.container()?["volumeMounts"].as_array().into_iter().flatten() {
        let path = mount["mountPath"].as_str().context("a mount has no path")?;
        let volume = volumes.iter().find(|volume| volume["name"] == mount["name"]);
        let secret = volume.and_then(|volume| volume["secret"]["secretName"].as_str());
        mounts.push((path.to_owned(), secret.map(str::to_owned)));
    }
    Ok(mounts)
}

fn mount(root: &RootFs, documents: &Documents, pod: &Pod<'_>, authority: &Authority) -> Result<()> {
    for (path, secret_name) in mounts(pod)? {
        let Some(secret_name) = secret_name else {
            volume(root, pod, &path)?;
            continue;
        };
        let certificate = secret(documents, &secret_name)
            .with_context(|| format!("no Certificate produces {secret_name}"))?;
        let issued = authority.issue(&certificate["spec"])?;
        let owner = (0, group(pod)?);
        for (file, text) in [
            ("ca.crt", &issued.authority),
            ("tls.crt", &issued.certificate),
            ("tls.key", &issued.key),
        ] {
            root.write_file(&format!("{path}/{file}"), text, owner, 0o440)?;
        }
    }
    Ok(())
}

/// Creates an empty volume, owned by root and the pod's `fsGroup`.
fn volume(root: &RootFs, pod: &Pod<'_>, path: &str) -> Result<()> {
    root.create_directory(path, (0, group(pod)?), 0o2775)
}

fn group(pod: &Pod<'_>) -> Result<u32> {
    let group = pod.spec["securityContext"]["fsGroup"].as_u64().context("there is no fsGroup")?;
    Ok(u32::try_from(group)?)
}

/// Finds the Certificate that produces a secret.
fn secret<'d>(documents: &'d Documents, wanted: &str) -> Option<&'d Value> {
    documents.of_kind("Certificate").find(|one| one["spec"]["secretName"] == wanted)
}
