//! Runs the commands of a recovery on a member's host, and reads their output as the manual tells an operator to.

use std::fs::OpenOptions;
use std::io::Write as _;

use super::recovered::Recovered;
use super::violation::{Property, Violation};
use crate::process::built_program;
use crate::{Cluster, growth};

/// A shell on the host of a member. It has the member's settings as variables.
#[derive(Clone, Copy)]
pub(super) struct Etcdutl<'c> {
    pub(super) cluster: &'c Cluster,
    pub(super) host: usize,
}

/// The copy that `etcdutl compare` recommends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Advice {
    pub(super) revision: i64,
    pub(super) remedy: Remedy,
}

/// The way to recover from a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Remedy {
    /// `member restore` with these arguments.
    Restore(String),
    /// `member force-new-cluster`.
    Force,
}

/// What a restore has printed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Restore {
    pub(super) recovered: Recovered,
    /// The names of the other members of the restored cluster.
    pub(super) others: Vec<String>,
    /// The arguments of `member restore` on their hosts.
    pub(super) arguments_for_others: String,
}

impl Etcdutl<'_> {
    /// Compares data directories, snapshots and backups.
    pub(super) fn compare(self, copies: &[String]) -> Result<Advice, Violation> {
        let output = self.run(format!("compare {}", copies.join(" ")))?;
        read_advice(&output).ok_or_else(|| unclear(&output))
    }

    /// Forces a member whose data have this revision.
    pub(super) fn force(self, revision: i64) -> Result<Recovered, Violation> {
        let output = self.run("member force-new-cluster".to_owned())?;
        Ok(Recovered {
            kept: number_after(&output, "Writes after revision ").unwrap_or(revision),
            revision: number_after(&output, "the revision is now ").unwrap_or(revision),
        })
    }

    pub(super) fn restore(self, arguments: &str) -> Result<Restore, Violation> {
        let output = self.run(format!("member restore {arguments}"))?;
        read_restore(&output).ok_or_else(|| unclear(&output))
    }

    /// Makes the member join the cluster at a peer URL.
    pub(super) fn empty(self, peer_url: &str) -> Result<(), Violation> {
        self.run(format!("member empty --peer-urls={peer_url}")).map(drop)
    }

    /// Returns the standard output. A command that asks for a flag is repeated with it.
    fn run(self, mut words: String) -> Result<String, Violation> {
        let members = growth::initial_cluster(&self.cluster.members);
        let mut answers = vec![
            ("give --old-users, and", "--old-users".to_owned()),
            ("list all members that you restore", format!("--initial-cluster={members}")),
        ];
        loop {
            let refusal = match self.run_once(&words) {
                Ok(output) => return Ok(output),
                Err(refusal) => refusal,
            };
            let Some(asked) = answers.iter().position(|(request, _)| refusal.contains(request))
            else {
                return Err(Property::Recovery.violated(format!("etcdutl {words}: {refusal:?}")));
            };
            words = format!("{words} {}", answers.remove(asked).1);
        }
    }

    /// No word has a space or a quote. Returns the standard output, or after a failure the standard error.
    fn run_once(self, words: &str) -> Result<String, String> {
        let member = &self.cluster.members[self.host];
        let mut command = member.command_of(built_program("etcdutl"));
        for flag in &member.arguments {
            let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
            command.env(format!("ETCD_{}", name[2..].to_uppercase().replace('-', "_")), value);
        }
        let home = self.cluster.home.path();
        let output = command.env("TMPDIR", home).args(words.split(' ')).output();
        let output = output.expect("etcdutl is built");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        let log = OpenOptions::new().create(true).append(true).open(home.join("etcdutl.log"));
        let entry = format!("{}$ etcdutl {words}\n{errors}{printed}", member.name);
        log.and_then(|mut log| log.write_all(entry.as_bytes())).expect("a writable directory");
        if output.status.success() { Ok(printed) } else { Err(errors) }
    }
}

fn unclear(output: &str) -> Violation {
    Property::Recovery.violated(format!("the manual has no step for this output: {output:?}"))
}

/// Of several lineages, it chooses the one with the latest writes. Bumps follow the clock, so that has the highest revision.
fn read_advice(output: &str) -> Option<Advice> {
    let mut revision = None;
    let mut advised = Vec::new();
    for line in output.lines().map(str::trim_start) {
        if let Some(advice) = line.strip_prefix("For this past, ") {
            advised.push((revision?, advice));
            continue;
        }
        revision = number_after(line, "revision ");
        if line.starts_with("The most is ") {
            advised.push((revision?, line.split_once(": ")?.1));
        }
    }
    let (revision, advice) = advised.into_iter().max_by_key(|(revision, _)| *revision)?;
    let remedy = if advice.ends_with("after `etcdutl member force-new-cluster`") {
        Remedy::Force
    } else if let Some(backup) = advice.strip_prefix("restore the backup ") {
        Remedy::Restore(backup.replace(" with ", " "))
    } else {
        Remedy::Restore(advice.strip_prefix("restore the snapshot ")?.to_owned())
    };
    Some(Advice { revision, remedy })
}

fn read_restore(output: &str) -> Option<Restore> {
    let recovered = Recovered {
        kept: number_after(output, "restored revision ")?,
        revision: number_after(output, " as revision ")?,
    };
    let Some((_, onward)) = output.split_once("\nOn ") else {
        return Some(Restore {
            recovered,
            others: Vec::new(),
            arguments_for_others: String::new(),
        });
    };
    let others = onward.split_once(',')?.0.split(" and ").map(str::to_owned).collect();
    let arguments = onward.split_once("run:\n  etcdutl member restore ")?.1;
    Some(Restore { recovered, others, arguments_for_others: arguments.trim_end().to_owned() })
}

fn number_after(text: &str, words: &str) -> Option<i64> {
    let (_, rest) = text.split_once(words)?;
    rest.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}
