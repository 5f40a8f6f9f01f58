//! Migrates the subject's data between etcd and this server, between two sequences.

use super::{Caller, Counterexample, Operation, Pair};
use crate::parity::call::Call;
use crate::parity::call_result::CallResult;
use crate::parity::difference::Difference;
use crate::parity::placeholders::{PICKED, UNKNOWN_LEASE};
use crate::parity::service_response::ServiceResponse;
use crate::parity::watch_compare::Implementation;
use etcd_proto::etcdserverpb as pb;

impl Pair {
    /// Migrates the subject's data to the other implementation, and compares all state.
    ///
    /// # Panics
    ///
    /// When the migration fails, or a server does not start.
    pub(crate) async fn migrate(&mut self) -> Result<(), Box<Counterexample>> {
        self.script.push_str("# the subject's data is migrated to the other server\n");
        let before = [self.reference.id_map.member(), self.subject.id_map.member()];
        self.servers.migrate();
        let (reference, subject) = (self.servers.reference_url(), self.servers.subject_urls());
        let after = [
            self.reference.connect(&[reference], Implementation::Etcd).await,
            self.subject.connect(&subject, self.servers.subject_implementation()).await,
        ];
        assert_eq!(before, after, "members keep their ids");
        let next = self.store.position.newest + 1;
        self.reopen_recorder(next).await;
        let result = match self.renew_leases().await {
            Ok(()) => self.finish().await,
            difference => difference,
        };
        result.map_err(|difference| self.counterexample(difference))
    }

    /// Renews the leases, since the restart has reset their TTLs at a different time on each
    /// server.
    async fn renew_leases(&mut self) -> Result<(), Difference> {
        let admin = (0, Caller::Admin);
        let list = Operation::Call(Call::LeaseLeases);
        let CallResult::ServiceResponse(ServiceResponse::LeaseLeases(response)) =
            self.reference.send(0, Caller::Admin, &list).await
        else {
            return self.call(&list, admin).await;
        };
        let ids = response.leases.into_iter().map(|lease| lease.id);
        for id in ids.filter(|id| !(PICKED..=UNKNOWN_LEASE).contains(id)) {
            let renewal = Call::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id });
            self.call(&Operation::Call(renewal), admin).await?;
        }
        Ok(())
    }
}
