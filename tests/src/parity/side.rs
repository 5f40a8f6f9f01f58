//! The client of one side of the comparison: the reference or the subject.

use super::call::Call;
use super::call_result::CallResult;
use super::caller::{ADMIN, ADMIN_PASSWORD, Caller};
use super::id_map::IdMap;
use super::operation::Operation;
use super::service_response::ServiceResponse;
use super::watch_compare::Implementation;
use crate::keyspaces;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::{AuthenticateRequest, RangeRequest, StatusRequest};
use tonic::transport::{Channel, Endpoint};

/// The flow control window. It exceeds what a watch stream ever sends before it is read.
const WINDOW: u32 = 64 << 20;

const TENANT: &str = "tenant";
const KEYSPACE: &str = "/clusters/17/";

/// The connections to a server or a cluster, and the client's state.
pub(crate) struct Side {
    pub(crate) implementation: Implementation,
    pub(crate) id_map: IdMap,
    channels: Vec<Channel>,
    /// For each member, whether it may not have applied the latest write.
    is_behind: Vec<bool>,
    /// Whether authentication is enabled.
    has_auth: bool,
    /// Cached while it is known to be valid.
    admin_token: Option<String>,
    /// The token of a user with a keyspace, which then is the admin.
    tenant_token: Option<String>,
}

impl Side {
    /// Connects to the members at `urls`.
    ///
    /// # Panics
    ///
    /// When the first member does not respond.
    pub(crate) async fn new(urls: &[String], implementation: Implementation) -> Side {
        let mut side = Side {
            implementation,
            id_map: IdMap::default(),
            channels: Vec::new(),
            is_behind: Vec::new(),
            has_auth: false,
            admin_token: None,
            tenant_token: None,
        };
        side.id_map = IdMap::of(side.connect(urls, implementation).await);
        side
    }

    /// Connects to new servers with the same data, and returns the first member's id.
    ///
    /// # Panics
    ///
    /// When the first member does not respond.
    pub(crate) async fn connect(&mut self, urls: &[String], implementation: Implementation) -> u64 {
        let channel = |url: &String| {
            let endpoint = Endpoint::from_shared(url.clone()).expect("a URL");
            endpoint
                .initial_stream_window_size(WINDOW)
                .initial_connection_window_size(WINDOW)
                .tcp_nodelay(true)
                .connect_lazy()
        };
        self.implementation = implementation;
        self.channels = urls.iter().map(channel).collect();
        self.is_behind = vec![false; urls.len()];
        // A restart may invalidate tokens.
        self.admin_token = None;
        let mut client = MaintenanceClient::new(self.channels[0].clone());
        let status = client.status(StatusRequest {}).await.expect("the server responds");
        status.into_inner().header.expect("every response has a header").member_id
    }

    /// Creates a keyspace through the member at `url`, and makes its user the admin.
    pub(crate) async fn enter_keyspace(&mut self, url: &str) {
        keyspaces::host(url, &[(TENANT, KEYSPACE)]).await;
        self.tenant_token = Some(keyspaces::token(url, TENANT).await);
        self.mark_all_behind();
    }

    pub(crate) fn is_in_keyspace(&self) -> bool {
        self.tenant_token.is_some()
    }

    /// The number of members.
    pub(crate) fn members(&self) -> usize {
        self.channels.len()
    }

    pub(crate) fn channel(&self, member: usize) -> &Channel {
        &self.channels[member]
    }

    /// Sends a request to a member.
    pub(crate) async fn send(
        &mut self,
        member: usize,
        caller: Caller,
        operation: &Operation,
    ) -> CallResult {
        let (request, token) = self.prepare(member, caller, operation).await;
        let result = CallResult::fetch(&request, &self.channels[member], token.as_deref()).await;
        self.record_result(member, operation, result)
    }

    /// Lets members catch up where necessary. Returns the operation with this server's ids, and the
    /// caller's token.
    pub(crate) async fn prepare(
        &mut self,
        member: usize,
        caller: Caller,
        operation: &Operation,
    ) -> (Operation, Option<String>) {
        if matches!(operation, Operation::Call(call) if call.is_served_by_leader()) {
            for member in 0..self.members() {
                self.catch_up(member).await;
            }
        }
        // A lagging member would also accept tokens that are no longer valid.
        if operation.is_local() || self.has_auth {
            self.catch_up(member).await;
        }
        (self.id_map.resolve_operation(operation.clone()), self.token(caller).await)
    }

    /// Updates the client's state from a result, and replaces server-picked values by placeholders.
    pub(crate) fn record_result(
        &mut self,
        member: usize,
        operation: &Operation,
        mut result: CallResult,
    ) -> CallResult {
        if operation.is_write() {
            self.is_behind.fill(true);
            // The responding member has applied the write.
            self.is_behind[member] = false;
        }
        if let (Operation::Call(call), CallResult::ServiceResponse(_)) = (operation, &result) {
            match call {
                Call::AuthEnable => self.has_auth = true,
                Call::AuthDisable => self.has_auth = false,
                _ => {}
            }
            if call.changes_permissions() {
                // A signed token may be too old now.
                self.admin_token = None;
            }
        }
        self.id_map.learn(operation, &mut result);
        result
    }

    /// Records a write that has no response yet or at all, such as a blocked lock or an expiry.
    pub(crate) fn mark_all_behind(&mut self) {
        self.is_behind.fill(true);
    }

    /// Waits, by a linearizable read, until a member has applied all acknowledged writes.
    pub(crate) async fn catch_up(&mut self, member: usize) {
        if !std::mem::take(&mut self.is_behind[member]) {
            return;
        }
        let read = RangeRequest { key: "a".into(), count_only: true, ..RangeRequest::default() };
        let token = self.admin_token().await;
        // If this fails, the next compared call shows it.
        CallResult::fetch(&Operation::Range(read), &self.channels[member], token.as_deref()).await;
    }

    /// Returns the token that a caller sends, if any.
    pub(crate) async fn token(&mut self, caller: Caller) -> Option<String> {
        match caller {
            Caller::Anonymous => None,
            Caller::Token(slot) => self.id_map.token(slot),
            Caller::Forged(token) => Some(token.to_owned()),
            Caller::Admin => self.admin_token().await,
        }
    }

    async fn admin_token(&mut self) -> Option<String> {
        if self.is_in_keyspace() {
            return self.tenant_token.clone();
        }
        if self.has_auth && self.admin_token.is_none() {
            let (name, password) = (ADMIN.to_owned(), ADMIN_PASSWORD.to_owned());
            let login = Call::Authenticate(usize::MAX, AuthenticateRequest { name, password });
            let login = Operation::Call(login);
            if let CallResult::ServiceResponse(ServiceResponse::Authenticate(response)) =
                CallResult::fetch(&login, &self.channels[0], None).await
            {
                self.admin_token = Some(response.token);
            }
        }
        self.admin_token.clone().filter(|_| self.has_auth)
    }
}
