//! A member's name cannot steer the terminal, or forge a line, in this project's own commands.

use etcd_tests::{Etcdctl, Fixture, Signal};

#[test]
fn a_members_name_stays_text() {
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    member.stop(Signal::TERM);
    member.arguments.push("--name=a\u{1b}[2J\u{9b}\nforged".to_owned());
    member.start_serving();
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    // The peer port has no metrics, so an error names the member too.
    let metrics = format!("--metrics-urls={}", member.peer_url);
    for command in [&["top", "-n", "1"][..], &["doctor"], &["doctor", "-w", "json"]] {
        let output = etcdctl.run(&[command, &["--interval=10ms", &metrics]].concat(), "");
        let text = String::from_utf8(output.stdout).expect("it prints text");
        assert!(text.contains("forged"), "{text:?}");
        assert!(!text.contains(['\u{1b}', '\u{9b}']) && !text.contains("\nforged"), "{text:?}");
    }
}
