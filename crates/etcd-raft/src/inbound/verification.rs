//! Finds out whether the process that opens a stream is the one at the peer URLs of its member.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::gate::handshake::Handshake;
use crate::gate::incarnations::{Claim, Incarnation};
use crate::gate::{ANOTHER_PROCESS, Remote};
use crate::outbound::Peers;
use crate::tasks::Tasks;

/// The most probes in flight.
const MAX_PROBES: usize = 64;

/// The process that a probe has found, or why it has found none. `None` until it ends.
type Probe = watch::Receiver<Option<Result<Incarnation, String>>>;

/// Dials back the senders that are not known yet.
pub(crate) struct Verifier {
    peers: Peers,
    tasks: Tasks,
    /// All streams of a process share one.
    probes: Mutex<BTreeMap<Claim, Probe>>,
}

impl Verifier {
    pub(crate) fn new(peers: Peers, tasks: Tasks) -> Verifier {
        Verifier { peers, tasks, probes: Mutex::default() }
    }

    /// The error says why the sender does not count as its member. Both ends of the stream log it.
    pub(crate) async fn verify(
        &self,
        sender: Remote,
        handshake: Option<&Handshake>,
    ) -> Result<(), String> {
        let gate = self.peers.gate();
        let Some(claim) = sender.claim().filter(|it| !gate.incarnations().is_verified(*it)) else {
            return Ok(());
        };
        let urls = gate.urls_of(sender.id, handshake);
        let mut probe = self.probe(claim, &urls).ok_or("too many members are being verified")?;
        let found = tokio::select! {
            biased;
            () = gate.incarnations().verified(claim) => return Ok(()),
            found = probe.wait_for(Option::is_some) => found.ok().and_then(|found| found.clone()),
        };
        let (id, urls) = (sender.id, urls.join(","));
        match found.ok_or("the member is stopping")? {
            Ok(found) if found == claim.1 => Ok(()),
            Ok(_) => Err(format!(
                "{ANOTHER_PROCESS} {id} at {urls}, so the one that has dialed runs on a copy of that \
                 member's data: stop it, or restore its data as a cluster of their own"
            )),
            Err(error) => Err(format!(
                "a process counts as member {id} only if it answers at {urls}: if it runs on a copy of that \
                 member's data, stop it; if the member has moved, run `etcdctl member update`; otherwise, \
                 or without a quorum, make it reachable there ({error})"
            )),
        }
    }

    /// Starts a probe, unless one is in flight. It outlasts the stream that waits for it, since a slow network may
    /// need longer for two connections in a row than the sender waits.
    fn probe(&self, claim: Claim, urls: &[String]) -> Option<Probe> {
        let mut probes = self.probes.lock();
        probes.retain(|_, probe| probe.borrow().is_none() && probe.has_changed().is_ok());
        if !probes.contains_key(&claim) && probes.len() < MAX_PROBES {
            let (result, probe) = watch::channel(None);
            let probing = self.peers.probe(claim.0, urls);
            self.tasks.spawn_connection(async move {
                result.send_replace(Some(probing.await));
            });
            probes.insert(claim, probe);
        }
        probes.get(&claim).cloned()
    }
}
