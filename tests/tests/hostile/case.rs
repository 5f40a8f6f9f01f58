//! A malformed or unusual request with its expected response, and the server that receives it.

use etcd_tests::process::server_is_ours;
use etcd_tests::{Call, Member, RawClient};
use std::fmt::Write as _;
use tempfile::TempDir;

/// A request and its expected response.
pub(crate) struct Case {
    name: String,
    call: Call,
    /// The response of etcd 3.7.5.
    etcd: &'static str,
    /// The response of this server, if it differs.
    ours: Option<&'static str>,
}

impl Case {
    /// A call to which etcd and this server give the same response.
    pub(crate) fn call(name: impl Into<String>, call: Call, response: &'static str) -> Case {
        Case { name: name.into(), call, etcd: response, ours: None }
    }

    /// Like [`Case::call`], for a well-formed call with one message.
    pub(crate) fn message(
        name: impl Into<String>,
        method: &str,
        message: &[u8],
        response: &'static str,
    ) -> Case {
        Case::call(name, Call::new(method).message(message), response)
    }

    /// Expects a different response from this server. `why` only documents the reason.
    pub(crate) fn differs(self, ours: &'static str, why: &'static str) -> Case {
        assert!(!why.is_empty(), "{}: a difference has a reason", self.name);
        Case { ours: Some(ours), ..self }
    }
}

/// A single-member cluster.
pub(crate) struct Server {
    pub(crate) member: Member,
    _home: TempDir,
}

impl Server {
    /// Starts the member with `flags` in addition to the defaults.
    pub(crate) fn start(flags: &[&str]) -> Server {
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary folder");
        let mut member = Member::standalone(home.path());
        member.arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
        member.start();
        member.wait_until_ready();
        Server { member, _home: home }
    }

    pub(crate) fn connect(&self) -> RawClient {
        RawClient::connect(&self.member.client_url)
    }

    /// Sends every case, then reports all unexpected responses at once.
    #[track_caller]
    pub(crate) fn check(&self, cases: Vec<Case>) {
        let raw = self.connect();
        let mut differences = String::new();
        for Case { name, call, etcd, ours } in cases {
            let expected = ours.filter(|_| server_is_ours()).unwrap_or(etcd);
            let response = raw.send(call).to_string();
            if response != expected {
                let _ =
                    write!(differences, "\n{name}\n  expected {expected}\n  received {response}");
            }
        }
        assert!(differences.is_empty(), "{differences}");
        self.check_serving();
    }

    /// Checks that the member still accepts a put.
    #[track_caller]
    pub(crate) fn check_serving(&self) {
        let revision = self.member.client().put("hostile/alive", "yes").expect("a put");
        assert!(revision > 1);
    }
}
