//! Behaviour scripts: text files of gRPC requests and their expected responses.
//!
//! - [`Request`] prints and parses itself; [`Show`] formats responses.
//! - [`Script`] is a parsed file; [`Session`] runs its steps against one member.
//! - [`check`] runs a script against a new member.
//!
//! The expected responses are recorded from a real etcd; see the README.

pub mod literal;
pub mod request;
mod print;
mod parse;
pub mod output;
mod responses;
pub mod connection;
mod stream;
mod expand;
mod session;
pub mod script;

pub use output::{Output, Show};
pub use request::Request;
pub use responses::show_call;
pub use script::Script;
pub use session::Session;

use crate::{Member, Signal, process};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

/// Runs a script against a new member and compares the responses with the recorded ones. With
/// `UPDATE_SCRIPTS` set, records them instead, which is only allowed with a real etcd.
///
/// # Panics
///
/// When a response differs, or the script is invalid.
#[track_caller]
pub fn check(file: &Path) {
    let shown = file.display();
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{shown}: {error}"));
    let mut script = Script::parse(&text).unwrap_or_else(|error| panic!("{shown}: {error:#}"));
    let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
    let mut member = Member::standalone(home.path());
    member.arguments.extend(script.flags.iter().cloned());
    let mut session = start(&mut member);
    let mut differences = String::new();
    for block in &mut script.blocks {
        session.begin_block();
        let mut output = String::new();
        let outcome = block.steps.iter().try_for_each(|step| {
            if step == "restart" {
                member.stop(Signal::TERM);
                session = start(&mut member);
            } else {
                output.push_str(&session.step(step)?);
            }
            anyhow::Ok(())
        });
        if output != block.output || outcome.is_err() {
            let difference = script::difference(&block.output, &output);
            let _ = write!(differences, "\n{}{difference}", block.head);
        }
        if let Err(error) = outcome {
            panic!("{shown}:\n{differences}\nno more of the script was run: {error:#}");
        }
        block.output = output;
    }
    // Dropping the member first keeps its log, which would not help, out of the failure output.
    drop(member);
    if std::env::var_os("UPDATE_SCRIPTS").is_some() {
        assert!(!process::server_is_ours(), "scripts are recorded from a real etcd only");
        fs::write(file, script.print()).expect("the script can be written");
    } else {
        assert!(differences.is_empty(), "{shown}:\n{differences}");
    }
}

fn start(member: &mut Member) -> Session {
    member.start();
    member.wait_until_ready();
    Session::new(&member.client_url)
}
