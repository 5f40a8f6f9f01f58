//! The programs need nothing beyond plain x86-64, as those of etcd.

use std::process::Command;

use etcd_tests::Fixture;
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::operator::succeed;
use etcd_tests::process::{Signal, built_program, server_program};

const EMULATOR: &str = "qemu-x86_64";
/// It has neither SSE 4.2, POPCNT, PCLMULQDQ nor AES-NI.
const PLAIN_PROCESSOR: [&str; 2] = ["-cpu", "qemu64"];

fn emulated(program: &str) -> Command {
    let mut command = Command::new(EMULATOR);
    command.args(PLAIN_PROCESSOR).arg(built_program(program));
    command
}

#[test]
fn a_member_and_the_tools_run_on_a_generic_virtual_processor() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&["--peer-auto-tls"]);
    let server = server_program().display().to_string();
    member.arguments.splice(..0, PLAIN_PROCESSOR.map(String::from).into_iter().chain([server]));
    member.program = Some(EMULATOR.into());
    member.start_serving();
    let etcdctl = |words: &[&str]| {
        let flags =
            ["--dial-timeout=1m", "--command-timeout=1m", "--endpoints", &member.client_url];
        succeed(emulated("etcdctl").args(flags).args(words))
    };
    etcdctl(&["put", "key", "value"]);
    let snapshot = fixture.home().join("snapshot.db").display().to_string();
    etcdctl(&["snapshot", "save", &snapshot]);
    succeed(emulated("etcdutl").args(["snapshot", "status", &snapshot]));

    member.stop(Signal::TERM);
    let found = member.start_serving().get("key", Linearizable).expect("a get");
    assert_eq!(found.expect("the key").value, "value");
}
