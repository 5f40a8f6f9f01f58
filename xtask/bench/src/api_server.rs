//! A kube-apiserver on loopback.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::Method;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::client::kubernetes_client::KubernetesClient;
use crate::cluster::{Cluster, free_ports, spawn};
use crate::resource_usage::Usage;

const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The namespaces are created in the background.
const READY_PATHS: [&str; 3] =
    ["/readyz", "/api/v1/namespaces/default", "/api/v1/namespaces/kube-public"];

/// The process is killed and its files are removed when this is dropped.
pub(crate) struct ApiServer {
    process: Child,
    directory: TempDir,
    address: SocketAddr,
    certificate: rcgen::Certificate,
    token: String,
}

impl ApiServer {
    /// Returns a name like "Kubernetes v1.34.1".
    pub(crate) fn version(program: &Path) -> Result<String> {
        let help = "install kube-apiserver, or name it with --kube-apiserver PATH";
        let output = Command::new(program).arg("--version").output();
        let output = output.with_context(|| format!("cannot run {}: {help}", program.display()))?;
        let version = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        ensure!(
            version.starts_with("Kubernetes"),
            "{} is another program: {help}",
            program.display()
        );
        Ok(version)
    }

    /// Starts the program with all members of the cluster as its store.
    pub(crate) fn start(program: &Path, cluster: &Cluster, scratch: &Path) -> Result<ApiServer> {
        let directory = TempDir::with_prefix_in("bench-", scratch)?;
        let write = |name: &str, text: String| {
            let path = directory.path().join(name);
            fs::write(&path, text).map(|()| path.display().to_string())
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        let identity = rcgen::generate_simple_self_signed([address.ip().to_string()])?;
        let certificate = write("certificate.pem", identity.cert.pem())?;
        let key = write("key.pem", identity.signing_key.serialize_pem())?;
        let token = format!("{:x}", rand::random::<u128>());
        let tokens = write("tokens.csv", format!("{token},bench,1,system:masters\n"))?;
        let members: Vec<_> = cluster.addresses().iter().map(|at| format!("http://{at}")).collect();
        let arguments = [
            format!("--etcd-servers={}", members.join(",")),
            format!("--bind-address={}", address.ip()),
            format!("--advertise-address={}", address.ip()),
            format!("--secure-port={}", address.port()),
            format!("--tls-cert-file={certificate}"),
            format!("--tls-private-key-file={key}"),
            format!("--token-auth-file={tokens}"),
            format!("--service-account-key-file={certificate}"),
            format!("--service-account-signing-key-file={key}"),
            format!("--service-account-issuer=https://{address}"),
            "--service-cluster-ip-range=10.0.0.0/24".to_owned(),
            // The other types refuse a loopback address.
            "--endpoint-reconciler-type=none".to_owned(),
        ];
        let process = spawn(Command::new(program), &arguments, &directory.path().join("log"))?;
        Ok(ApiServer { process, directory, address, certificate: identity.cert, token })
    }

    /// Waits until the server is ready, and returns a client of it.
    pub(crate) async fn connect(&mut self) -> Result<KubernetesClient> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let error = match timeout(START_TIMEOUT, self.try_connect()).await {
                Ok(Ok(client)) => return Ok(client),
                Ok(Err(error)) => error,
                Err(elapsed) => elapsed.into(),
            };
            ensure!(
                self.process.try_wait()?.is_none() && Instant::now() < deadline,
                "kube-apiserver did not become ready: {error:#}\n{}",
                fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
            );
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn try_connect(&self) -> Result<KubernetesClient> {
        let trusted = self.certificate.der().clone();
        let client = KubernetesClient::open(self.address, trusted, &self.token).await?;
        for path in READY_PATHS {
            drop(client.stream(Method::GET, path, None).await?);
        }
        Ok(client)
    }

    pub(crate) fn usage(&self) -> Result<Usage> {
        Usage::of(self.process.id())
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
