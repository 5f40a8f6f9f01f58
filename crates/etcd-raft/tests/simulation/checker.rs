//! Checks safety while a simulation runs. It sees each entry that any member applies, and each
//! response, and panics at the first violation.

use std::collections::{BTreeMap, BTreeSet};

use etcd_raft::{Applied, Entry, Membership, Payload, Position, ProposeError, Status};

/// The number of a command. No two proposals have the same.
pub(crate) fn command_id(command: &[u8]) -> u64 {
    u64::from_be_bytes(*command.first_chunk().expect("eight bytes"))
}

/// Checks one history. A restore and a forced cluster begin another one.
#[derive(Default, Clone)]
pub(crate) struct Checker {
    /// The committed entries from index 1 on, with the hash of the state after each.
    log: Vec<(Position, u64)>,
    /// The commands that were proposed to members of this history.
    pub(crate) issued: BTreeSet<u64>,
    /// Whether all members can know that they were removed.
    pub(crate) is_ended: bool,
    /// Whether the state of a member was changed, so that any member may be in a dispute.
    pub(crate) has_difference: bool,
    /// The members that have installed a snapshot.
    pub(crate) snapshot_receivers: BTreeSet<u64>,
    /// The index of each applied command.
    commands: BTreeMap<u64, u64>,
    /// Commands whose error says that they have no effect.
    rejected: BTreeSet<u64>,
    /// By term.
    leaders: BTreeMap<u64, u64>,
    /// The last committed one.
    pub(crate) membership: Membership,
}

impl Checker {
    /// The history that begins with a restored state.
    pub(crate) fn restored(applied: &Applied, hash: u64) -> Checker {
        let log = vec![(applied.position, hash); applied.position.index as usize];
        Checker { log, membership: applied.membership.clone(), ..Checker::default() }
    }

    /// A history that shares the entries up to `index` with this one.
    pub(crate) fn fork(&self, index: u64) -> Checker {
        let mut fork = Checker { leaders: BTreeMap::new(), ..self.clone() };
        fork.log.truncate(index as usize);
        fork.commands.retain(|_, at| *at <= index);
        fork
    }

    /// The last index that any member has applied.
    pub(crate) fn committed(&self) -> u64 {
        self.log.len() as u64
    }

    /// All members apply the same entries in the same order, also after crashes and snapshots, and
    /// no command twice.
    pub(crate) fn applied(&mut self, member: u64, entry: &Entry, hash: u64) {
        let Entry { position, payload } = entry;
        if let Some(first) = self.log.get(position.index as usize - 1) {
            assert_eq!((*position, hash), *first, "safety: member {member} applied another entry");
            return;
        }
        assert_eq!(position.index, self.committed() + 1, "safety: member {member} skipped entries");
        tracing::info!(member, %position, hash, "committed");
        self.log.push((*position, hash));
        match payload {
            Payload::Blank => {}
            Payload::Membership(membership) => {
                let voters: Vec<_> = membership.voters().map(|id| id.0).collect();
                let members: Vec<_> = membership.members.keys().map(|id| id.0).collect();
                tracing::info!(?members, ?voters, "membership");
                self.membership = membership.clone();
            }
            Payload::Commands(proposals) => {
                for id in proposals.iter().map(|proposal| command_id(&proposal.command)) {
                    assert!(
                        self.issued.contains(&id),
                        "safety: command {id} is of another history"
                    );
                    let earlier = self.commands.insert(id, position.index);
                    assert_eq!(earlier, None, "safety: command {id} was applied twice");
                    assert!(
                        !self.rejected.contains(&id),
                        "safety: rejected command {id} was applied"
                    );
                }
            }
        }
    }

    /// A reply belongs to its command, which is committed. A rejected command is never applied.
    pub(crate) fn proposed(&mut self, id: u64, result: &Result<u64, ProposeError>) {
        assert!(result.is_err() || !self.is_ended, "safety: a removed member acknowledged {id}");
        let is_applied = self.commands.contains_key(&id);
        match result {
            Ok(reply) => assert!(*reply == id && is_applied, "safety: command {id} got {reply}"),
            Err(ProposeError::NotAccepted | ProposeError::Dropped) => {
                assert!(!is_applied, "safety: applied command {id} was rejected");
                self.rejected.insert(id);
            }
            Err(ProposeError::Unknown | ProposeError::Stopped) => {}
        }
    }

    /// A read returns the state after an entry from `committed` on, which was [`Checker::committed`]
    /// when it began. So reads are linearizable, and no acknowledged write is lost.
    pub(crate) fn read(&self, member: u64, committed: u64, hash: u64) {
        let mut states = self.log.iter().skip(committed.saturating_sub(1) as usize);
        let is_current = states.any(|(_, state)| *state == hash);
        assert!(is_current, "safety: a read on member {member} lacks entry {committed}");
    }

    /// A term has at most one leader.
    pub(crate) fn status(&mut self, status: Status) {
        let Status { leader: Some(leader), term, .. } = status else { return };
        let first = self.leaders.entry(term).or_insert_with(|| {
            tracing::info!(member = leader.0, term, "elected");
            leader.0
        });
        assert_eq!(leader.0, *first, "safety: term {term} has two leaders");
    }

    /// The leader of the latest term that had one.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.leaders.values().next_back().copied()
    }
}
