//! Finishes a sequence: clears alarms, blocked calls and short leases, and compares all state.

use super::{Caller, Counterexample, Operation, Pair, Position, STREAMS};
use crate::parity::call::Call;
use crate::parity::call_result::CallResult;
use crate::parity::caller::{ADMIN, ADMIN_PASSWORD};
use crate::parity::difference::Difference;
use crate::parity::placeholders::PICKED;
use crate::parity::service_response::ServiceResponse;
use etcd_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;

const AS_ADMIN: (usize, Caller) = (0, Caller::Admin);

/// The operations that create the admin user.
pub(crate) fn create_admin() -> [Operation; 2] {
    let (name, role) = (ADMIN.to_owned(), "root".to_owned());
    let password = ADMIN_PASSWORD.to_owned();
    let user = pb::AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
    let role = pb::AuthUserGrantRoleRequest { user: name, role };
    [Call::UserAdd(user), Call::UserGrantRole(role)].map(Operation::Call)
}

impl Pair {
    /// Compares all state, and closes all streams.
    pub(crate) async fn finish_sequence(&mut self) -> Result<(), Box<Counterexample>> {
        let result = self.finish().await;
        self.streams = [const { None }; STREAMS];
        result.map_err(|difference| self.counterexample(difference))
    }

    pub(super) async fn finish(&mut self) -> Result<(), Difference> {
        if self.quirks == crate::parity::version_quirks::Quirks::None {
            self.clear_alarms().await?;
            self.unblock_calls().await?;
            self.revoke_short_lease().await?;
            self.revoke_picked_leases().await?;
            self.compare_auth_and_leases().await?;
        }
        self.compare_keys().await
    }

    /// Whether there is any alarm on the reference.
    pub(super) async fn has_alarms(&mut self) -> bool {
        !self.alarms().await.is_empty()
    }

    async fn alarms(&mut self) -> Vec<pb::AlarmMember> {
        let get = Operation::Call(Call::Alarm(pb::AlarmRequest::default()));
        match self.reference.send(0, Caller::Admin, &get).await {
            CallResult::ServiceResponse(ServiceResponse::Alarm(response)) => response.alarms,
            // The next compared call reports a server that does not respond.
            _ => Vec::new(),
        }
    }

    async fn clear_alarms(&mut self) -> Result<(), Difference> {
        for pb::AlarmMember { member_id, alarm } in self.alarms().await {
            let action = AlarmAction::Deactivate as i32;
            let request = pb::AlarmRequest { action, member_id, alarm };
            self.call(&Operation::Call(Call::Alarm(request)), AS_ADMIN).await?;
        }
        Ok(())
    }

    /// Deletes the keys that blocked calls wait for.
    async fn unblock_calls(&mut self) -> Result<(), Difference> {
        for prefix in self.concurrency.prefixes() {
            let mut end = prefix.to_vec();
            *end.last_mut().expect("it ends in a slash") += 1;
            let (key, range_end) = (prefix, end.into());
            let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: true };
            self.call(&Operation::DeleteRange(delete), AS_ADMIN).await?;
            self.compare_unblocked().await?;
        }
        Ok(())
    }

    async fn revoke_short_lease(&mut self) -> Result<(), Difference> {
        self.renew_short_lease().await;
        let Some(id) = self.short_lease_id() else { return Ok(()) };
        let revoke = Call::LeaseRevoke(pb::LeaseRevokeRequest { id });
        self.call(&Operation::Call(revoke), AS_ADMIN).await
    }

    /// Revokes the leases with server-picked ids, whose TTL may be only a minute.
    async fn revoke_picked_leases(&mut self) -> Result<(), Difference> {
        let picked = self.reference.id_map.picked();
        for index in self.revoked_picked_leases..picked {
            let request = pb::LeaseRevokeRequest { id: PICKED + index as i64 };
            self.call(&Operation::Call(Call::LeaseRevoke(request)), AS_ADMIN).await?;
        }
        self.revoked_picked_leases = picked;
        Ok(())
    }

    /// Compares users, roles and leases, and disables authentication.
    async fn compare_auth_and_leases(&mut self) -> Result<(), Difference> {
        let queries = [Call::AuthStatus, Call::UserList, Call::RoleList, Call::LeaseLeases];
        for call in queries.into_iter().chain([Call::AuthDisable, Call::AuthStatus]) {
            if let Some(operation) = self.comparable(Operation::Call(call)) {
                self.call(&operation, AS_ADMIN).await?;
            }
        }
        Ok(())
    }

    async fn compare_keys(&mut self) -> Result<(), Difference> {
        self.settle().await?;
        let everything = pb::RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..pb::RangeRequest::default()
        };
        self.call(&Operation::Range(everything), AS_ADMIN).await?;
        let Position { newest, compacted } = self.store.position;
        for revision in [0, newest - 1, compacted + 1, compacted] {
            self.hash_all(&Operation::HashKv(revision), Caller::Admin).await?;
        }
        Ok(())
    }
}
