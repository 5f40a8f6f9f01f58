//! Admits the process that opens a stream, unless another one answers as its member (`SAFETY.md#copies`).

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::peers::gate::ANOTHER_PROCESS;
use crate::peers::gate::incarnations::Claim;
use crate::peers::outbound::Peers;
use crate::runtime::tasks::Tasks;

/// The most probes in flight.
const MAX_PROBES: usize = 64;

/// Looks for the original of each sender that is not admitted yet.
pub(crate) struct Verifier {
    peers: Peers,
    tasks: Tasks,
    /// All streams of a process share one probe. It cancels its token when it ends.
    probes: Mutex<BTreeMap<Claim, CancellationToken>>,
}

impl Verifier {
    pub(crate) fn new(peers: Peers, tasks: Tasks) -> Verifier {
        Verifier { peers, tasks, probes: Mutex::default() }
    }

    /// Admits the process of `claim`, or refuses it as a copy. One that was refused before is
    /// admitted only if it answers at the member's peer URLs. `address` is for the log.
    pub(crate) async fn verify(
        &self,
        claim: Claim,
        is_refused_as_copy: bool,
        address: &str,
    ) -> Result<(), Status> {
        let (incarnations, timing) = (self.peers.gate().incarnations(), self.peers.timing());
        if incarnations.is_admitted(claim) {
            return Ok(());
        }
        let probe = self.probe(claim, address.to_owned());
        let probe =
            probe.ok_or_else(|| Status::unavailable("too many members are being probed"))?;
        let before = incarnations.admitted_as(claim.0);
        let answers = async {
            let _ = timeout(timing.probe_wait(), probe.cancelled()).await;
            timeout(timing.leader_timeout(), self.peers.answers_on_open_stream(claim.0)).await
        };
        let has_original = tokio::select! {
            biased;
            () = incarnations.admitted(claim) => return Ok(()),
            on_stream = answers => on_stream == Ok(true),
        };
        if !has_original && !is_refused_as_copy && !incarnations.is_copy(claim) {
            // A process that was admitted meanwhile may have had no stream yet to answer the ping
            // on.
            if incarnations.admitted_as(claim.0) != before {
                return Err(Status::unavailable("another process was admitted just now"));
            }
            incarnations.admit(claim);
            return Ok(());
        }
        record_copy(&self.peers, claim, address);
        Err(Status::unauthenticated(format!(
            "{ANOTHER_PROCESS} {}, so this one counts as a copy of its data: stop it; if this one is \
             to be the member, stop the other, and make the peer URLs lead here",
            claim.0
        )))
    }

    /// Starts a probe, unless one is in flight. The probe goes on after its caller has stopped
    /// waiting, since a late answer still counts. `None` if there are too many probes.
    fn probe(&self, claim: Claim, address: String) -> Option<CancellationToken> {
        let mut probes = self.probes.lock();
        probes.retain(|_, probe| !probe.is_cancelled());
        if !probes.contains_key(&claim) && probes.len() < MAX_PROBES {
            let (peers, ended) = (self.peers.clone(), probes.entry(claim).or_default().clone());
            self.tasks.spawn_connection(async move {
                if let Some(found) = peers.probe(claim.0).await {
                    peers.gate().incarnations().admit((claim.0, found));
                    record_copy(&peers, claim, &address);
                }
                ended.cancel();
            });
        }
        probes.get(&claim).cloned()
    }
}

fn record_copy(peers: &Peers, claim: Claim, remote_addr: &str) {
    if peers.gate().incarnations().record_copy(claim) {
        tracing::warn!(
            remote_peer_id = %claim.0, remote_addr, "refused a process, since another one answers as its member"
        );
    }
}
