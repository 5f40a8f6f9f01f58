//! Refuses members whose release is too old. To Raft that is a partition.

use etcd_membership::MemberId;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::handshake::{HEADER, Handshake};
use super::{Gate, MAX_CONTACTS};

impl Gate {
    /// Reads the handshake of another member, or refuses that member.
    pub(crate) fn read_handshake(
        &self,
        id: MemberId,
        metadata: &MetadataMap,
    ) -> Result<Handshake, Status> {
        let Some(handshake) = Handshake::read(metadata) else {
            let reason = format!(
                "member {id} runs a release before 0.2.0, or a proxy drops the header {HEADER}: upgrade all members \
                 to 0.2.0 first, or stop all members and start them with this release"
            );
            return Err(self.refuse(id, reason));
        };
        self.check_protocol(id, handshake.protocol)?;
        self.state.lock().too_old.remove(&id.0);
        Ok(handshake)
    }

    /// Open streams pass here too, since the state may get a new feature at any time.
    pub(super) fn check_protocol(&self, id: MemberId, protocol: u32) -> Result<(), Status> {
        let Some(feature) = self.features.lacked_by(protocol) else { return Ok(()) };
        let reason = format!("the release of member {id} lacks {}: upgrade it", feature.name);
        Err(self.refuse(id, reason))
    }

    fn refuse(&self, id: MemberId, reason: String) -> Status {
        let too_old = &mut self.state.lock().too_old;
        if too_old.len() < MAX_CONTACTS && too_old.insert(id.0) {
            tracing::error!(remote_peer_id = %id, "{reason}");
        }
        Status::failed_precondition(reason)
    }

    /// Whether this member has refused that one for its release, and has accepted no handshake of it since.
    pub(crate) fn is_too_old(&self, id: MemberId) -> bool {
        self.state.lock().too_old.contains(&id.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicatedFeature;
    use crate::peers::gate::handshake::PROTOCOL;

    #[tokio::test]
    async fn a_feature_ends_the_open_streams_of_earlier_protocols_and_admits_no_more() {
        let (gate, id) = (Gate::of_active_member(), MemberId(2));
        let open = |protocol| {
            let mut metadata = MetadataMap::new();
            Handshake { protocol, ..gate.handshake(id) }.write(&mut metadata);
            let handshake = gate.read_handshake(id, &metadata)?;
            gate.incarnations().admit((id, handshake.incarnation));
            gate.accept_handshake(id, handshake)
        };
        let old = open(PROTOCOL).unwrap();
        let new = open(PROTOCOL + 1).unwrap();
        let known = ReplicatedFeature { name: "limits", protocol: PROTOCOL };
        gate.features.add(known);
        gate.check(&old).unwrap();
        gate.features.add(ReplicatedFeature { name: "owners", protocol: PROTOCOL + 1 });
        gate.features.add(known);
        assert!(gate.check(&old).unwrap_err().message().contains("lacks owners"));
        assert!(gate.is_too_old(id));
        open(PROTOCOL).unwrap_err();
        gate.check(&new).unwrap();
        open(PROTOCOL + 1).unwrap();
        assert!(!gate.is_too_old(id));
    }
}
