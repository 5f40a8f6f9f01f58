//! The routines and the conditions. Each routine runs under each condition.

use super::hosts::{Hosts, Tls};
use super::step::Step::{self, *};

/// The host that a condition affects.
const ODD: usize = 2;

/// What an operator does to a running cluster.
#[derive(Clone, Copy)]
pub(super) struct Routine {
    pub(super) name: &'static str,
    pub(super) start: Start,
    pub(super) steps: fn() -> Vec<Step>,
}

/// The cluster that a routine begins with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Three,
    One,
    ThreeWithTls,
    /// Members run the server under test from their next start on.
    ThreeOfEtcd,
    /// Likewise.
    ThreeOfEarlierRelease,
}

pub(super) const ROUTINES: [Routine; 12] = [
    routine("rolling restart", Start::Three, || each(|it| [Restart(it)])),
    routine("full restart", Start::Three, || vec![RestartAll]),
    routine("new addresses", Start::Three, || each(|it| [Move(it), UpdateUrl(it)])),
    routine("grow from one", Start::One, || vec![Add(1), Add(ODD)]),
    routine("replace", Start::Three, || vec![Remove(ODD), Add(ODD), Remove(0), Add(0)]),
    routine("shrink", Start::Three, || vec![Remove(0), Remove(1)]),
    routine("peer TLS on", Start::Three, || each(|it| [UseHttps(it), SetTls(it, Tls::OldCa)])),
    routine("a new CA", Start::ThreeWithTls, || {
        let rounds = [Tls::OldCaTrustingBoth, Tls::NewCaTrustingBoth, Tls::NewCa];
        rounds.map(|tls| each(|it| [SetTls(it, tls)])).concat()
    }),
    routine("restore", Start::Three, || vec![Restore]),
    routine("force a new cluster", Start::Three, || vec![ForceNewCluster(0), Add(1), Add(ODD)]),
    routine("move in", Start::ThreeOfEtcd, || vec![RestartAll]),
    routine("upgrade", Start::ThreeOfEarlierRelease, || each(|it| [Restart(it)])),
];

/// A name, and what is done to the hosts before the cluster is founded.
pub(super) type Condition = (&'static str, fn(&mut Hosts));

pub(super) const CONDITIONS: [Condition; 10] = [
    ("none", |_| ()),
    ("one direction refused", |it| it.filter_peer_port(&[ODD], "reject with tcp reset")),
    ("one direction dropped", |it| it.filter_peer_port(&[ODD], "drop")),
    ("two closed ports", |it| it.filter_peer_port(&[1, ODD], "reject with tcp reset")),
    ("stale DNS", |it| it.has_stale_dns = true),
    ("no such name", |it| it.all[ODD].is_in_dns = false),
    ("a dead proxy", |it| it.all[ODD].set_proxy("http://127.0.0.1:3128")),
    ("a wrong stored URL", |it| it.all[ODD].name = "localhost".to_owned()),
    ("a one-way certificate", |it| {
        it.use_tls();
        it.all[ODD].is_in_certificate = false;
    }),
    ("one member down", |it| it.down = Some(ODD)),
];

const fn routine(name: &'static str, start: Start, steps: fn() -> Vec<Step>) -> Routine {
    Routine { name, start, steps }
}

/// These steps for one member after the other. The odd one meets a changed and an unchanged peer.
fn each<const N: usize>(steps: impl Fn(usize) -> [Step; N]) -> Vec<Step> {
    [0, ODD, 1].into_iter().flat_map(steps).collect()
}
