//! Tests the systemd unit: runs its command line with its configuration file, on the three machines
//! that the file lists.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::RunContext;
use super::certificates::Authority;
use super::client::{Client, Identity};
use super::image::RootFs;
use super::network::Network;
use super::notify_socket::NotifySocket;
use super::sandbox::{LaunchSpec, Role, SandboxedProcess};
use super::systemd_unit::{Unit, environment};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The directory of the notify socket.
const RUN_DIRECTORY: &str = "/run";
const SOCKET: &str = "notify";
/// Arbitrary IDs for the unit's user, which does not exist on this machine.
const USER: (u32, u32) = (60_000, 60_000);
/// The smallest limit of open files that an etcd starts with.
const MIN_OPEN_FILES: u64 = 151;

/// This variable lists the name and address of every machine.
const CLUSTER: &str = "ETCD_INITIAL_CLUSTER";

/// Starts the three services, uses them and stops them.
pub(crate) fn run(context: &RunContext) -> Result<()> {
    let directory = context.deploy.join("systemd");
    let read = |name: &str| {
        fs::read_to_string(directory.join(name)).with_context(|| format!("reading {name}"))
    };
    let unit = read("etcd.service")?;
    verify(context, &unit)?;
    let unit = Unit::parse(&unit)?;
    check(&unit)?;
    let variables = environment(&read("etcd.conf")?)?;
    let machines = machines(&variables)?;
    let addresses: Vec<_> = machines.iter().map(|(_, address)| *address).collect();
    let network = Network::new(&addresses)?;
    let scratch = context.scratch.join("service");
    super::clear(&scratch)?;
    let hosts_file = scratch.join("hosts");
    fs::write(&hosts_file, "127.0.0.1 localhost\n")?;
    // There is one CA for each file, so a shared file would let clients in as peers.
    let mut authorities = BTreeMap::new();
    for (_, file) in variables.iter().filter(|(name, _)| name.ends_with("TRUSTED_CA_FILE")) {
        authorities.insert(file.clone(), Authority::new()?);
    }
    let authority = &authorities[variable(&variables, "ETCD_TRUSTED_CA_FILE")?];
    let strings: Vec<_> = addresses.iter().map(Ipv4Addr::to_string).collect();
    let mut alt_names: Vec<&str> = strings.iter().map(String::as_str).collect();
    alt_names.push("127.0.0.1");
    let identity = authority.issue_for("client", &[])?.save(&scratch)?;
    let mut members = Vec::new();
    for (number, (name, _)) in machines.iter().enumerate() {
        let variables = translated(&variables, &machines, number);
        let root = context.image.root(&scratch.join(name))?;
        prepare(&root, &unit, &variables, &authorities, &alt_names)?;
        let notify = NotifySocket::listen(&root.path(RUN_DIRECTORY), SOCKET)?;
        let member = start(&unit, &root, &variables, network.name(number), &scratch.join(name))?;
        members.push((member, notify));
    }
    for (member, notify) in &mut members {
        member.check_running()?;
        notify.wait(READY_TIMEOUT).with_context(|| member.log_tail())?;
    }
    check_listeners(context, &variables, &network, &hosts_file, &identity)?;
    let seconds = unit.only("TimeoutStopSec")?.trim_end_matches('s').parse()?;
    for (member, _) in members {
        member.stop(Duration::from_secs(seconds))?;
    }
    say!("{} services were ready, served, and stopped", machines.len());
    Ok(())
}

/// Writes and reads through both client listeners of the first machine, whose configuration file is
/// unmodified. Both need a certificate, which does not open the peer listener.
fn check_listeners(
    context: &RunContext,
    variables: &BTreeMap<String, String>,
    network: &Network,
    hosts_file: &Path,
    identity: &Identity,
) -> Result<()> {
    let urls = variables.get("ETCD_LISTEN_CLIENT_URLS").context("there are no client URLs")?;
    let urls: Vec<_> = urls.split(',').map(str::to_owned).collect();
    let client = Client {
        etcdctl: &context.tools.etcdctl,
        namespace: network.name(0),
        hosts_file,
        identity: Some(identity),
    };
    Client { identity: None, ..client }.check_refused(&urls.join(","))?;
    client.check_refused(variable(variables, "ETCD_LISTEN_PEER_URLS")?)?;
    client.put_and_get(&urls, "served")
}

fn variable<'v>(variables: &'v BTreeMap<String, String>, name: &str) -> Result<&'v str> {
    variables.get(name).map(String::as_str).with_context(|| format!("there is no {name}"))
}

/// Runs `systemd-analyze verify` on the unit, if systemd is installed.
fn verify(context: &RunContext, unit: &str) -> Result<()> {
    let present = Command::new("systemd-analyze").arg("--version").stdout(Stdio::null()).status();
    if present.is_err() {
        say!("systemd is not installed: skipping `systemd-analyze verify`");
        return Ok(());
    }
    let file = context.scratch.join("etcd.service");
    let parsed = Unit::parse(unit)?;
    // The program is not installed on this machine.
    let program = parsed.command()?.swap_remove(0);
    fs::write(&file, unit.replace(&program, "/bin/true"))?;
    let mut verify = Command::new("systemd-analyze");
    verify.args(["verify", "--man=no", "--recursive-errors=no"]).arg(&file);
    let output = verify.output().context("running systemd-analyze")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && errors.trim().is_empty(), "systemd says: {errors}");
    Ok(())
}

/// Checks the settings that running the command line does not exercise.
fn check(unit: &Unit) -> Result<()> {
    ensure!(unit.only("Type")? == "notify", "the unit must wait until the member serves");
    ensure!(unit.only("User")? != "root", "the unit must not run as root");
    let files: u64 = unit.only("LimitNOFILE")?.parse().context("LimitNOFILE")?;
    ensure!(files >= MIN_OPEN_FILES, "LimitNOFILE={files} is too low");
    let files = unit.all("EnvironmentFile");
    let documented = ["/etc/etcd/etcd.conf", "-/etc/etcd/backup.env"];
    ensure!(files == documented, "{files:?} are not where the manual puts the files");
    Ok(())
}

/// Returns the members' names and addresses. The member that the file configures must be first.
fn machines(variables: &BTreeMap<String, String>) -> Result<Vec<(String, Ipv4Addr)>> {
    let cluster = variables.get(CLUSTER).with_context(|| format!("there is no {CLUSTER}"))?;
    let own = variables.get("ETCD_NAME").context("there is no ETCD_NAME")?;
    let mut machines = Vec::new();
    for member in cluster.split(',') {
        let parts = member.split_once("=https://").and_then(|(name, url)| {
            let (host, _) = url.rsplit_once(':')?;
            Some((name.to_owned(), host.parse().ok()?))
        });
        machines.push(parts.with_context(|| format!("{member} has no address"))?);
    }
    match machines.first() {
        Some((name, _)) if name == own => Ok(machines),
        _ => bail!("{own} is not the first member of the cluster"),
    }
}

/// Rewrites the variables for another machine, with that machine's name and address.
fn translated(
    variables: &BTreeMap<String, String>,
    machines: &[(String, Ipv4Addr)],
    number: usize,
) -> BTreeMap<String, String> {
    let ((own_name, own), (name, address)) = (&machines[0], &machines[number]);
    let translate = |(variable, value): (&String, &String)| {
        let value = match variable.as_str() {
            CLUSTER => value.clone(),
            "ETCD_NAME" => value.replace(own_name, name),
            _ => value.replace(&own.to_string(), &address.to_string()),
        };
        (variable.clone(), value)
    };
    variables.iter().map(translate).collect()
}

/// Creates the certificates and the state directory, as an administrator and systemd would.
fn prepare(
    root: &RootFs,
    unit: &Unit,
    variables: &BTreeMap<String, String>,
    authorities: &BTreeMap<String, Authority>,
    alt_names: &[&str],
) -> Result<()> {
    for prefix in ["ETCD", "ETCD_PEER"] {
        let path = |file: &str| variable(variables, &format!("{prefix}_{file}_FILE"));
        let issued = authorities[path("TRUSTED_CA")?].issue_for("etcd", alt_names)?;
        for (file, text) in
            [("CERT", issued.certificate), ("KEY", issued.key), ("TRUSTED_CA", issued.authority)]
        {
            root.write_file(path(file)?, &text, USER, 0o400)?;
        }
    }
    root.create_directory(&format!("/var/lib/{}", unit.only("StateDirectory")?), USER, 0o700)?;
    root.create_directory(RUN_DIRECTORY, (0, 0), 0o755)
}

fn start(
    unit: &Unit,
    root: &RootFs,
    variables: &BTreeMap<String, String>,
    namespace: &str,
    directory: &Path,
) -> Result<SandboxedProcess> {
    let mut environment = variables.clone();
    environment.insert("NOTIFY_SOCKET".to_owned(), format!("{RUN_DIRECTORY}/{SOCKET}"));
    let launch = LaunchSpec {
        role: Role::Service,
        namespace,
        root: &root.host_path,
        // systemd's default working directory.
        directory: "/",
        user: USER,
        command: &unit.command()?,
        environment: &environment,
    };
    SandboxedProcess::start(&launch, &directory.with_extension("log"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_translated_for_the_other_machines() {
        let variables = environment(
            "ETCD_NAME=\"a\"\nETCD_LISTEN_PEER_URLS=\"https://10.0.0.1:2380\"\n\
             ETCD_INITIAL_CLUSTER=\"a=https://10.0.0.1:2380,b=https://10.0.0.2:2380\"\n",
        )
        .unwrap();
        let machines = machines(&variables).unwrap();
        assert_eq!(machines[1], ("b".to_owned(), Ipv4Addr::new(10, 0, 0, 2)));
        let other = translated(&variables, &machines, 1);
        assert_eq!(other["ETCD_NAME"], "b");
        assert_eq!(other["ETCD_LISTEN_PEER_URLS"], "https://10.0.0.2:2380");
        assert_eq!(other[CLUSTER], variables[CLUSTER]);
        assert_eq!(translated(&variables, &machines, 0), variables);
    }
}
