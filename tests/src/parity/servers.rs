//! The processes that are compared: a real etcd, and members of this project's server.

use super::MAX_REQUEST_BYTES;
use super::reference::{Program, Reference};
use super::tokens::TokenType;
use super::watch_compare::Implementation;
use crate::process::{built_program, server_is_ours};
use crate::{Member, NetworkNamespace, keyspaces, ports};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The name of the reference and of its directory.
const REFERENCE: &str = "reference";

/// The server that is compared with the reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// A cluster of the server under test, with this many members.
    Members(usize),
    /// A keyspace in such a cluster. All operations are sent as its user.
    Keyspace(usize),
    /// A second instance of the reference, which must show no difference.
    Reference,
    /// A second reference, whose data is repeatedly migrated to the server under test and back.
    Migrated,
}

/// The processes of one reference and one subject. They start empty and are killed on drop.
pub(crate) struct Servers {
    reference: Reference,
    subject: Running,
    program: Program,
    flags: Vec<String>,
    /// The subject's current data directory, for migrations.
    subject_data: PathBuf,
    /// Dropped last.
    home: TempDir,
}

enum Running {
    Members(Vec<Member>),
    Reference(Box<Reference>),
}

impl Servers {
    /// Starts both and waits until they are ready.
    pub(crate) fn start(program: &Program, subject: &Subject, tokens: TokenType) -> Servers {
        let home = TempDir::with_prefix("etcd-parity-").expect("a temporary directory");
        let flags = tokens.flags(home.path());
        let name = "subject";
        let subject = match subject {
            Subject::Members(count) => {
                let members = new_members(home.path(), *count);
                Running::Members(start_members(members, &flags))
            }
            Subject::Keyspace(count) => {
                let members = new_members(home.path(), *count);
                let flags = [&flags[..], &keyspaces::FLAGS.map(String::from)].concat();
                Running::Members(start_members(members, &flags))
            }
            Subject::Reference | Subject::Migrated => {
                Running::Reference(program.start(home.path(), name, &flags).into())
            }
        };
        let reference = program.start(home.path(), REFERENCE, &flags);
        let subject_data = program.data_dir(home.path(), name);
        Servers { reference, subject, program: program.clone(), flags, subject_data, home }
    }

    /// Kills and restarts both. The subject switches from etcd to the server under test or back,
    /// and keeps its data.
    pub(crate) fn migrate(&mut self) {
        self.reference.kill();
        let home = self.home.path();
        // Dropping the subject kills it.
        let before = std::mem::replace(&mut self.subject, Running::Members(Vec::new()));
        let is_reference = matches!(before, Running::Reference(_));
        drop(before);
        self.subject = if is_reference {
            let mut members = new_members(home, 1);
            members[0].data_dir.clone_from(&self.subject_data);
            Running::Members(start_members(members, &self.flags))
        } else {
            let from = std::mem::take(&mut self.subject_data);
            let mut name = from.file_name().expect("it has a name").to_owned();
            name.push("-back");
            let name = name.to_str().expect("the name is UTF-8");
            self.subject_data = self.program.data_dir(home, name);
            export(&from, &self.subject_data);
            Running::Reference(self.program.start(home, name, &self.flags).into())
        };
        self.reference = self.program.start(home, REFERENCE, &self.flags);
    }

    pub(crate) fn reference_url(&self) -> String {
        self.reference.url.clone()
    }

    pub(crate) fn subject_urls(&self) -> Vec<String> {
        match &self.subject {
            Running::Members(members) => members.iter().map(|m| m.client_url.clone()).collect(),
            Running::Reference(reference) => vec![reference.url.clone()],
        }
    }

    /// The implementation that the subject currently runs.
    pub(crate) fn subject_implementation(&self) -> Implementation {
        match &self.subject {
            Running::Members(_) if server_is_ours() => Implementation::Ours,
            _ => Implementation::Etcd,
        }
    }
}

fn export(from: &Path, to: &Path) {
    let mut command = Command::new(built_program("etcdutl"));
    command.arg("export").arg("--data-dir").arg(from).arg("--to").arg(to);
    let output = command.output().expect("etcdutl can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn new_members(home: &Path, count: usize) -> Vec<Member> {
    let url = || format!("http://127.0.0.1:{}", ports::free());
    let members = (1..=count).map(|number| {
        let mut member = Member::new(&format!("m{number}"), home, NetworkNamespace::Current);
        (member.client_url, member.peer_url) = (url(), url());
        member
    });
    members.collect()
}

fn start_members(mut members: Vec<Member>, flags: &[String]) -> Vec<Member> {
    let entries = members.iter().map(|member| format!("{}={}", member.name, member.peer_url));
    let initial_cluster = entries.collect::<Vec<_>>().join(",");
    for member in &mut members {
        member.arguments = vec![
            format!("--name={}", member.name),
            format!("--data-dir={}", member.data_dir.display()),
            format!("--listen-client-urls={}", member.client_url),
            format!("--advertise-client-urls={}", member.client_url),
            format!("--listen-peer-urls={}", member.peer_url),
            format!("--initial-advertise-peer-urls={}", member.peer_url),
            format!("--initial-cluster={initial_cluster}"),
            format!("--max-request-bytes={MAX_REQUEST_BYTES}"),
            // Durability across power failures is not tested here.
            "--unsafe-no-fsync".to_owned(),
        ];
        member.arguments.extend_from_slice(flags);
        if server_is_ours() {
            // Progress notifications are compared one by one.
            member.set_flag("--feature-gates", "WatchProgressPush=false");
        }
        member.start();
    }
    members.iter().for_each(Member::wait_until_ready);
    members
}
