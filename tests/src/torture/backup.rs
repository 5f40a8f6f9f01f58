//! Backs the cluster up to a failing bucket, and compares restores with what the cluster had.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::CompactionRequest;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use super::history::SharedHistory;
use super::nemesis::Nemesis;
use super::violation::{Property, Violation};
use crate::backup::{Archive, BucketFault, BucketProxy, S3Server, State};
use crate::wait::eventually;
use crate::{Client, Failure};

/// Where the members reach the test's own network namespace.
const BRIDGE: Ipv4Addr = Ipv4Addr::new(10, 0, 52, 1);
/// The sampler's leases. Those of the other clients expire, also in a restored member.
const LEASES: [i64; 4] = [1 << 40, 2 << 40, 3 << 40, 4 << 40];
const SAMPLE_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct BackupCheck {
    archive: Archive,
    proxy: BucketProxy,
    sampler: Option<JoinHandle<BTreeMap<i64, State>>>,
    samples: Vec<State>,
    _server: S3Server,
}

impl BackupCheck {
    /// The members must not run yet.
    pub(super) fn start(nemesis: &mut Nemesis) -> BackupCheck {
        let server = S3Server::start(nemesis.cluster.home.path());
        let proxy = BucketProxy::start(BRIDGE.into(), server.address);
        proxy.set(BucketFault::Flaky);
        // The faults spare this file, since it is on no member's disk.
        let key_file = nemesis.cluster.home.path().join("backup.key");
        std::fs::write(&key_file, "none").expect("a writable directory");
        for member in &mut nemesis.cluster.members {
            member.set_flag("--backup-key-file", &key_file.to_string_lossy());
            Archive::in_bucket(proxy.address).configure(member, "200ms");
            member.set_flag("--bcrypt-cost", "4");
        }
        let archive = Archive::in_bucket(server.address);
        BackupCheck { archive, proxy, sampler: None, samples: Vec::new(), _server: server }
    }

    /// Waits for the first base, since no earlier revision can be restored.
    pub(super) fn start_sampling(&mut self, nemesis: &Nemesis) {
        eventually("the first base", || self.archive.ranges().pop());
        let (urls, history) = (nemesis.cluster.client_urls(), nemesis.history.clone());
        self.sampler = Some(thread::spawn(move || sample_until_closed(&urls, &history)));
    }

    /// To be called once the history is closed. Revokes the sampler's leases.
    pub(super) fn stop_sampling(&mut self, nemesis: &Nemesis) -> Result<(), Violation> {
        let samples = self.sampler.take().map(|it| it.join().expect("the sampler does not panic"));
        self.samples.extend(samples.unwrap_or_default().into_values());
        self.proxy.set(BucketFault::None);
        let client = nemesis.cluster.members[0].client();
        nemesis.wait(Property::Recovery, "the end of the sampler's leases", || {
            let leases = own_leases(State::read(&client, 0).ok()?).leases;
            leases.iter().try_for_each(|id| client.revoke(*id)).ok()
        })
    }

    /// Restores the last revision, and random ones among the samples. Returns a summary.
    pub(super) fn check(
        mut self,
        nemesis: &Nemesis,
        restores: usize,
        random: &mut StdRng,
    ) -> Result<String, Violation> {
        let client = nemesis.cluster.members[0].client();
        let last = nemesis.wait(Property::Recovery, "a hash", || State::read(&client, 0).ok())?;
        let current = self.archive.wait_for(last.revision);
        let verified = self.archive.run(&["verify", "--timeline", &current]);
        verified.map_err(|output| Property::Restorable.violated(output))?;
        self.samples.shuffle(random);
        let ranges = self.archive.ranges();
        // A range starts with a base, which may be from any time within its revision.
        self.samples.retain(|it| ranges.iter().all(|(_, range)| *range.start() != it.revision));
        self.samples.insert(0, last);
        let restorable = Vec::from_iter(self.samples.iter().filter_map(|state| {
            Some((&ranges.iter().rfind(|(_, it)| it.contains(&state.revision))?.0, state))
        }));
        for (timeline, expected) in restorable.iter().take(restores) {
            let found = self.restore(timeline, expected);
            let evidence = || format!("restored {found:?}, the cluster had {expected:?}");
            Property::Restorable.require(found == **expected, evidence)?;
        }
        let (count, total) = (restorable.len(), self.samples.len());
        let evidence = || format!("only {count} of {total} revisions are in {ranges:?}");
        Property::Restorable.require(count >= total / 10, evidence)?;
        let timelines = BTreeSet::from_iter(ranges.iter().map(|(id, _)| id)).len();
        Ok(format!(
            "{} restores were right; {count} of {total} sampled revisions are restorable, in {} ranges \
             of {timelines} timelines",
            count.min(restores),
            ranges.len(),
        ))
    }

    fn restore(&self, timeline: &str, expected: &State) -> State {
        let arguments = ["--timeline", timeline, "--to-revision", &expected.revision.to_string()];
        self.archive.with_restored(&arguments, |client| {
            // The cluster may have compacted between the revision and its hash.
            let revision = expected.compact_revision;
            let _ = client.compact(CompactionRequest { revision, physical: true });
            own_leases(State::read(client, expected.revision).expect("a restored member serves"))
        })
    }
}

fn sample_until_closed(urls: &[String], history: &SharedHistory) -> BTreeMap<i64, State> {
    let client = |url: &String| Client::new(url).with_deadline(Duration::from_secs(1));
    let clients = Vec::from_iter(urls.iter().map(client));
    let rounds = (0..).take_while(|_| !history.lock().is_closed);
    let samples = rounds.filter_map(|round| {
        thread::sleep(SAMPLE_PAUSE);
        sample(&clients[round % clients.len()], round).ok()?
    });
    samples.map(|state| (state.revision, state)).collect()
}

/// Changes a lease, and sometimes users and roles. Returns the state at a later revision if these were
/// the same before and after it.
fn sample(client: &Client, round: usize) -> Result<Option<State>, Failure> {
    let lease = LEASES[round % LEASES.len()];
    client.revoke(lease).or_else(|_| client.grant(lease, 3600).map(drop))?;
    if round.is_multiple_of(50) {
        let name = format!("r{round}");
        client.add_user(&name, "password")?;
        client.add_role(&name, Permission { key: name.clone().into(), ..Default::default() })?;
        client.grant_role(&name, &name)?;
    }
    let before = own_leases(State::read(client, 0)?);
    let known = client.status()?.header.unwrap_or_default().revision;
    thread::sleep(SAMPLE_PAUSE);
    let after = own_leases(State::read(client, 0)?);
    let State { revision, compact_revision, hash, .. } = after;
    let is_same = State { revision, compact_revision, hash, ..before } == after;
    Ok((is_same && revision > known.max(compact_revision)).then_some(after))
}

fn own_leases(mut state: State) -> State {
    state.leases.retain(|id| LEASES.contains(id));
    state
}
