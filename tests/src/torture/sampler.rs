//! Changes leases and users between the faults, and notes what a restore must bring back besides the keys.

use std::time::Duration;

use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::RangeRequest;

use super::event_log::State as Keys;
use super::nemesis::Nemesis;
use super::violation::{Property, Violation};
use crate::backup::State;
use crate::{Client, Failure, Member};

/// The sampler's leases have ids from here on. Those of the clients expire, also in a restored member.
const FIRST_LEASE: i64 = 1 << 40;
/// It outlasts a run, and tells the sampler's leases from others once a recovery has given them new ids.
const LEASE_TTL_SECONDS: i64 = 3600;
/// The names of the sampler's users and roles begin with this.
const NAME_PREFIX: &str = "backup-";
const CHANGES_PER_USER: i64 = 4;
/// Lets a wait repeat a call that hangs.
const CALL_DEADLINE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Sampler {
    changes: i64,
    /// The state after the last change, with a revision that was read after all the rest.
    changed: Option<State>,
}

impl Sampler {
    /// Grants a lease and revokes an earlier one. Some changes add a user with a role.
    pub(super) fn change(&mut self, nemesis: &Nemesis) -> Result<(), Violation> {
        // A change that fails may take effect later. The next sample is then left out.
        let _ = self.send_change(&client(&nemesis.cluster.members[0]));
        self.changes += 1;
        let changed = read_state(nemesis)?;
        self.changed = Some(State { revision: read_state(nemesis)?.revision, ..changed });
        Ok(())
    }

    /// The present state. Leases and users change without a revision, so they belong to this one only if they were the
    /// same at an earlier one.
    pub(super) fn sample(&mut self, nemesis: &Nemesis) -> Result<Option<State>, Violation> {
        let Some(before) = self.changed.take() else { return Ok(None) };
        let state = read_state(nemesis)?;
        let State { revision, compact_revision, hash, .. } = state;
        let is_later = revision > before.revision.max(compact_revision);
        let is_same = State { revision, compact_revision, hash, ..before } == state;
        Ok((is_later && is_same).then_some(state))
    }

    fn send_change(&self, client: &Client) -> Result<(), Failure> {
        let lease = FIRST_LEASE + self.changes;
        client.grant(lease, LEASE_TTL_SECONDS)?;
        if self.changes % CHANGES_PER_USER == 0 {
            let name = format!("{NAME_PREFIX}{}", self.changes);
            client.add_user(&name, "password")?;
            client
                .add_role(&name, Permission { key: name.clone().into(), ..Default::default() })?;
            client.grant_role(&name, &name)?;
        }
        client.revoke(lease - 2)
    }
}

/// Revokes the sampler's leases, since a run ends when all leases have.
pub(super) fn revoke_leases(nemesis: &Nemesis) -> Result<(), Violation> {
    let client = client(&nemesis.cluster.members[0]);
    nemesis.wait(Property::Recovery, "the end of the sampler's leases", || {
        for id in client.leases().ok()? {
            if client.time_to_live(id).ok()?.granted_ttl == LEASE_TTL_SECONDS {
                client.revoke(id).ok()?;
            }
        }
        Some(())
    })
}

/// The [own part](own_part) of the cluster's state.
pub(super) fn read_state(nemesis: &Nemesis) -> Result<State, Violation> {
    let client = client(&nemesis.cluster.members[0]);
    nemesis.wait(Property::Recovery, "a hash", || State::read(&client, 0).ok().map(own_part))
}

/// Leaves out the leases and users of the clients, which change all the time.
pub(super) fn own_part(mut state: State) -> State {
    state.leases.retain(|id| (FIRST_LEASE..2 * FIRST_LEASE).contains(id));
    state.users.retain(|(name, _)| name.starts_with(NAME_PREFIX));
    state.roles.retain(|(name, _)| name.starts_with(NAME_PREFIX));
    state
}

/// Reads all keys at a revision.
pub(super) fn read_keys(client: &Client, revision: i64) -> Result<Keys, Failure> {
    let all =
        RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() };
    Ok(client.range(all)?.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect())
}

/// A client for calls within a wait.
pub(super) fn client(member: &Member) -> Client {
    member.client().with_deadline(CALL_DEADLINE)
}
