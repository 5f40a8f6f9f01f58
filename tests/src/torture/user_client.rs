//! Gives one guest after the other access to a key, and takes it away while the guest reads, writes and watches.
//!
//! Each guest has a user, a role and a key of its own. So a grant without a response cannot undo a later revocation.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::authpb::{Permission, permission};
use etcd_proto::etcdserverpb as pb;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use pb::auth_client::AuthClient;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng};
use tonic::Status;

use super::access::{Author, Revocation, Visit};
use super::history::SharedHistory;
use super::proxy::{Proxy, answer};
use super::rare::Rare;
use super::watch_client;

const REVOCATIONS: [Revocation; 5] = [
    Revocation::RevokePermission,
    Revocation::RevokeRole,
    Revocation::DeleteRole,
    Revocation::ChangePassword,
    Revocation::DeleteUser,
];
/// The pause after each request, and before a watch is created again.
const PAUSE: Duration = Duration::from_millis(250);
/// Root writes up to this often before the revocation, and again after it.
const MAX_WRITES: usize = 6;

/// One visit while it lasts.
struct Guest<'g> {
    /// The name of its user, its role and its key, and its first password.
    name: String,
    /// The member at which root acts.
    root: &'g Proxy,
    history: &'g SharedHistory,
    visit: Mutex<Visit>,
}

/// Runs until it is cancelled. `members` must be root's.
pub(super) async fn run(members: Vec<Proxy>, mut random: StdRng, history: SharedHistory) {
    for number in 0..u64::MAX {
        let root = members.choose(&mut random).expect("a member");
        let name = format!("guest-{number}");
        let guest = Guest { name, root, history: &history, visit: Mutex::default() };
        let epoch = history.epoch();
        if guest.admit().await.is_ok() {
            guest.stay(&members, &mut random).await;
        }
        if history.epoch() == epoch {
            let visit = std::mem::take(&mut *guest.visit());
            history.lock().visits.push(visit);
        }
        // What a failure leaves behind disturbs no other guest.
        let _ = guest.revoke(Revocation::DeleteUser).await;
        let _ = guest.revoke(Revocation::DeleteRole).await;
        history.pace.pause(PAUSE).await;
    }
}

impl Guest<'_> {
    async fn admit(&self) -> Result<(), Status> {
        let name = || self.name.clone();
        let mut auth = AuthClient::new(self.root.channel.clone());
        let user = pb::AuthUserAddRequest { name: name(), password: name(), ..Default::default() };
        answer(auth.user_add(user)).await?;
        answer(auth.role_add(pb::AuthRoleAddRequest { name: name() })).await?;
        let perm_type = permission::Type::Readwrite.into();
        let perm = Some(Permission { perm_type, key: self.key(), range_end: Bytes::new() });
        let grant = pb::AuthRoleGrantPermissionRequest { name: name(), perm };
        answer(auth.role_grant_permission(grant)).await?;
        let role = pb::AuthUserGrantRoleRequest { user: name(), role: name() };
        answer(auth.user_grant_role(role)).await.map(drop)
    }

    /// The guest watches at all members and calls them, until root is done.
    async fn stay(&self, members: &[Proxy], random: &mut StdRng) {
        let own = Vec::from_iter(members.iter().map(|it| it.as_user(&self.name, &self.name)));
        let calls = self.call(&own, StdRng::from_rng(random));
        let watches = join_all(own.iter().map(|proxy| self.watch(proxy)));
        tokio::select! {
            biased;
            () = self.host(random) => {}
            () = calls => {}
            _ = watches => {}
        }
    }

    /// Root's part: it writes, revokes the access, and writes again.
    async fn host(&self, random: &mut StdRng) {
        self.write_as_root(random).await;
        let revocation = *REVOCATIONS.choose(random).expect("a revocation");
        if self.revoke(revocation).await.is_ok() {
            self.visit().revoked = Some((revocation, Instant::now()));
            self.write_as_root(random).await;
        }
    }

    async fn write_as_root(&self, random: &mut StdRng) {
        for _ in 0..random.random_range(1..=MAX_WRITES) {
            self.put(self.root, Author::Root).await;
            self.history.pace.pause(PAUSE).await;
        }
    }

    async fn revoke(&self, revocation: Revocation) -> Result<(), Status> {
        let name = self.name.clone();
        let role = self.name.clone();
        let mut auth = AuthClient::new(self.root.channel.clone());
        match revocation {
            Revocation::RevokePermission => {
                let key = self.key();
                let request =
                    pb::AuthRoleRevokePermissionRequest { role, key, range_end: Bytes::new() };
                answer(auth.role_revoke_permission(request)).await.map(drop)
            }
            Revocation::RevokeRole => {
                let request = pb::AuthUserRevokeRoleRequest { name, role };
                answer(auth.user_revoke_role(request)).await.map(drop)
            }
            Revocation::DeleteRole => {
                answer(auth.role_delete(pb::AuthRoleDeleteRequest { role })).await.map(drop)
            }
            Revocation::ChangePassword => {
                let password = "unknown to the guest".to_owned();
                let request =
                    pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
                answer(auth.user_change_password(request)).await.map(drop)
            }
            Revocation::DeleteUser => {
                answer(auth.user_delete(pb::AuthUserDeleteRequest { name })).await.map(drop)
            }
        }
    }

    /// Reads and writes as the guest, until it is cancelled.
    async fn call(&self, members: &[Proxy], mut random: StdRng) {
        loop {
            let proxy = members.choose(&mut random).expect("a member");
            if random.random_ratio(1, 3) {
                self.put(proxy, Author::Guest).await;
            } else {
                let serializable = random.random();
                let get = pb::RangeRequest { key: self.key(), serializable, ..Default::default() };
                let kvs = answer(proxy.kv().range(get)).await.unwrap_or_default().kvs;
                self.visit().received.extend(kvs.into_iter().map(|kv| (proxy.member, kv.value)));
            }
            self.history.pace.pause(PAUSE / 2).await;
        }
    }

    /// Watches as the guest, and tries again after each end, until it is cancelled.
    async fn watch(&self, proxy: &Proxy) {
        let first = self.history.lock().events.last();
        loop {
            let start_revision = first.max(self.history.lock().compacted);
            let create =
                pb::WatchCreateRequest { key: self.key(), start_revision, ..Default::default() };
            let requests = watch_client::requests(create, None, self.history.pace.clone());
            if let Ok(mut responses) = proxy.watch(requests).await {
                while let Some(response) = responses.next().await {
                    let kvs = response.events.into_iter().filter_map(|event| event.kv);
                    self.visit().received.extend(kvs.map(|kv| (proxy.member, kv.value)));
                    if response.canceled {
                        if !response.created && response.compact_revision == 0 {
                            Rare::WatchEndedByRevocation.reach();
                        }
                        break;
                    }
                }
            }
            self.history.pace.pause(PAUSE * 2).await;
        }
    }

    async fn put(&self, proxy: &Proxy, author: Author) {
        let value = Bytes::from(format!("{}/{}", self.name, self.visit().writes.len()));
        self.visit().writes.push((author, Instant::now(), value.clone()));
        // The event log tells whether it took effect.
        let request = pb::PutRequest { key: self.key(), value, ..Default::default() };
        let _ = answer(proxy.kv().put(request)).await;
    }

    fn key(&self) -> Bytes {
        self.name.clone().into()
    }

    fn visit(&self) -> MutexGuard<'_, Visit> {
        self.visit.lock().expect("no client panics")
    }
}
