//! Several recoveries in a row. Each knows little of the earlier ones, yet none uses a revision or a lease id again.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rng, rounds, usual_or_full};

use super::clients::{Clients, Outcome, contents};
use super::hosts::Hosts;
use super::plan::{Clock, Disks, Members, Method, Recovery, Source};

/// What the clients have seen of all earlier clusters.
#[derive(Default)]
struct Seen {
    revisions: Vec<RangeInclusive<i64>>,
    leases: BTreeSet<String>,
}

impl Seen {
    fn highest_revision(&self) -> i64 {
        self.revisions.iter().map(|it| *it.end()).max().unwrap_or_default()
    }

    /// The promises that a cluster breaks with its first revision, and with the leases that it has recovered.
    fn repeated_by(&self, revision: i64, leases: &BTreeSet<String>) -> Vec<String> {
        let used = self.revisions.iter().filter(|it| it.contains(&revision));
        let revisions = used.map(|it| format!("revision {revision} repeats one of {it:?}"));
        let leases = self.leases.intersection(leases).map(|id| format!("lease id {id} repeats"));
        revisions.chain(leases).collect()
    }
}

fn check(series: &[Recovery]) {
    if !server_is_ours() {
        return;
    }
    eprintln!("{series:?}");
    let mut hosts = Hosts::start();
    let mut clients = Clients::new(hosts.member());
    // The other tests cover changes of users. After a linearizable read of each member, all copies have the same.
    clients.act();
    hosts.cluster.members.iter().for_each(|member| drop(contents(member)));
    let mut seen = Seen::default();
    let mut first_revision = 1;
    let mut outcome = Outcome::WritesLost;
    let mut broken = Vec::new();
    for (earlier, recovery) in series.iter().enumerate() {
        clients.run(&format!("snapshot save {}", hosts.snapshot(earlier).display()));
        clients.use_keys_and_locks();
        let last_revision = clients.put();
        hosts.wait_for_backup(last_revision);
        seen.revisions.push(first_revision..=last_revision);
        seen.leases.extend(clients.leases());

        hosts.recover(*recovery, seen.highest_revision());
        clients.connect(hosts.member());
        first_revision = clients.put_after_election();
        let repeated = seen.repeated_by(first_revision, &clients.leases());
        assert!(repeated.is_empty(), "recovery {earlier}: {repeated:#?}, and {broken:#?}");
        if recovery.clock != Clock::Right {
            outcome = Outcome::RevisionMayGoBack;
        }
        clients.check(outcome);
        broken.extend(clients.swap_with_14_digits().err());
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn two_or_three_drawn_recoveries_mislead_no_client() {
    for _ in 0..rounds(usual_or_full(1, 30)) {
        check(&Recovery::draw_series(&mut rng()));
    }
}

#[test]
fn known_case_of_one_archive_that_is_restored_twice() {
    let restore = |members| Recovery::on(0, Method::BackupRestore(members));
    check(&[restore(Members::One), restore(Members::One), restore(Members::All)]);
}

#[test]
fn known_case_of_each_host_that_is_forced_after_the_loss_of_the_last() {
    check(&[0, 1, 2].map(|host| Recovery::on(host, Method::Force)));
}

#[test]
fn known_case_of_a_snapshot_whose_revision_is_ahead_of_the_clock() {
    let restore = |snapshot| {
        Recovery::on(0, Method::MemberRestore(Source::Snapshot(snapshot), Members::One, Disks::New))
    };
    check(&[Recovery { clock: Clock::YearAhead, ..restore(0) }, restore(1), restore(1)]);
}
