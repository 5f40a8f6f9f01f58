//! Kills, wipes, adds and removes members of the example. Each is this test program, started again.

#[expect(dead_code, reason = "its `main` would take the arguments of the test program")]
#[path = "../../examples/key_value_store.rs"]
mod key_value_store;

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use etcd_test_certificates::Authority;

/// The arguments of the example. Set only in a member's process.
const ARGUMENTS: &str = "KEY_VALUE_STORE_ARGUMENTS";
/// Ends the output of the test harness.
const STARTED: &str = "the example starts";
const PATIENCE: Duration = Duration::from_secs(180);

/// A member's process. Dropping it kills the process.
struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    fn start(directory: &Path, arguments: &str) -> Process {
        let test = thread::current().name().expect("the name of the test").to_owned();
        let mut command = Command::new(env::current_exe().expect("the test program"));
        command.args([&test, "--exact", "--nocapture"]).env(ARGUMENTS, arguments);
        command.current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("a process");
        let mut output = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        assert!(output.any(|line| line.expect("text").ends_with(STARTED)));
        Process { child, output }
    }

    /// Repeats a command until it gets one of these responses, since the leader may change at any time.
    fn expect(&mut self, command: &str, responses: &[&str]) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            writeln!(self.child.stdin.as_ref().expect("a pipe"), "{command}").expect("it runs");
            let response = self.output.next().expect("it runs").expect("text");
            if responses.contains(&response.as_str()) {
                return;
            }
            let is_late = response.contains("in time") || response.contains("is unknown");
            assert!(is_late && Instant::now() < deadline, "{command}: {response}");
        }
    }

    fn exits_successfully(&mut self) -> bool {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = self.child.try_wait().expect("a child") {
                return status.success();
            }
            assert!(Instant::now() < deadline, "the process still runs");
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).expect("a child");
    }
}

/// In a member's process, runs the example and exits.
#[allow(clippy::print_stdout, reason = "the parent reads it")]
fn run_if_member() {
    let Ok(arguments) = env::var(ARGUMENTS) else { return };
    println!("{STARTED}");
    let arguments: Vec<_> = arguments.split(' ').map(str::to_owned).collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(key_value_store::run(&arguments)).expect("the example");
    std::process::exit(0);
}

/// Writes the certificates of four members, and returns their URLs.
fn prepare(directory: &Path) -> [String; 4] {
    let authority = Authority::new(directory, "authority");
    fs::copy(authority.file(), directory.join("ca.pem")).expect("a copy");
    let listeners = [1, 2, 3, 4].map(|id| {
        let identity = authority.issue(&format!("member-{id}"), &["127.0.0.1", "127.0.3.1"]);
        fs::copy(identity.certificate, directory.join(format!("{id}.pem"))).expect("a copy");
        fs::copy(identity.key, directory.join(format!("{id}.key"))).expect("a copy");
        // No other test uses this host, so the ports stay free.
        TcpListener::bind("127.0.3.1:0").expect("a free port")
    });
    listeners.map(|listener| format!("https://{}", listener.local_addr().expect("it is bound")))
}

#[test]
fn the_example_keeps_its_keys_while_members_are_killed_wiped_and_replaced() {
    run_if_member();
    let home = tempfile::tempdir().expect("a directory");
    let urls = prepare(home.path());
    let founders = format!("1={} 2={} 3={}", urls[0], urls[1], urls[2]);
    let found =
        |id: usize| Process::start(home.path(), &format!("{id} {} {founders}", urls[id - 1]));
    let [mut one, mut two, mut three] = [1, 2, 3].map(found);
    one.expect("put a first value", &["OK"]);
    for member in [&mut two, &mut three] {
        member.expect("get a", &["first value"]);
    }

    drop(three);
    two.expect("put b second", &["OK"]);
    drop((one, two));
    let [mut one, two, mut three] = [1, 2, 3].map(found);
    three.expect("get b", &["second"]);

    drop(two);
    fs::remove_dir_all(home.path().join("2.data")).expect("the member's data");
    let mut two = found(2);
    two.expect("get b", &["second"]);

    one.expect(&format!("add 4 {}", urls[3]), &["OK", "error: membership: ID exists"]);
    let mut four = Process::start(home.path(), &format!("4 {}", urls[3]));
    four.expect("get a", &["first value"]);

    let removed = "error: membership: ID removed";
    two.expect("remove 1", &["OK", removed]);
    assert!(one.exits_successfully());
    assert!(found(1).exits_successfully(), "a removed member does not come back");
    four.expect(&format!("add 1 {}", urls[0]), &[removed]);
    four.expect("members", &["2 3 4"]);

    drop((two, three));
    fs::remove_dir_all(home.path().join("2.data")).expect("the member's data");
    fs::rename(home.path().join("3.data"), home.path().join("2.data")).expect("a rename");
    assert!(!found(2).exits_successfully(), "another member's directory is refused");
}
