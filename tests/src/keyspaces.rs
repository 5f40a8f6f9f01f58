//! Gives users keyspaces, by gRPC. The password of each user, also of root, is its name.

use etcd_proto::etcdserverpb as pb;
use pb::auth_client::AuthClient;
use pb::tenant_keyspace_request::Action;
use pb::tenants_client::TenantsClient;
use tokio::runtime::Builder;
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use crate::Client;

/// The flags of a member that hosts keyspaces: the retention that they need, and quick logins.
pub const FLAGS: [&str; 2] = ["--auto-compaction-retention=1h", "--bcrypt-cost=4"];

const ROOT: &str = "root";

/// Adds root, enables authentication, and adds each user with the keyspace of its prefix. It takes no revision.
///
/// # Panics
///
/// When a call fails, as it does if one of the users exists.
pub async fn host(url: &str, tenants: &[(&str, &str)]) {
    let channel = connect(url).await;
    let mut auth = AuthClient::new(channel.clone());
    for name in tenants.iter().map(|(user, _)| *user).chain([ROOT]) {
        let user = pb::AuthUserAddRequest {
            name: name.to_owned(),
            password: name.to_owned(),
            ..Default::default()
        };
        auth.user_add(user).await.expect("a new user");
    }
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
    auth.user_grant_role(grant).await.expect("the role root");
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("authentication");

    let mut client = TenantsClient::new(channel);
    let upgrade = as_root(url, pb::TenantUpgradeRequest::default()).await;
    client.tenant_upgrade(upgrade).await.expect("the newest rules");
    for (user, prefix) in tenants {
        let user = pb::KeyspaceUser { name: (*user).to_owned(), previous_prefix: String::new() };
        let assign = pb::TenantKeyspaceRequest {
            prefix: (*prefix).to_owned(),
            action: Some(Action::Assign(user)),
        };
        client.tenant_keyspace(as_root(url, assign).await).await.expect("a keyspace");
    }
}

/// Logs in as a user that [`host`] has added.
///
/// # Panics
///
/// When the login fails.
pub async fn token(url: &str, user: &str) -> String {
    let login = pb::AuthenticateRequest { name: user.to_owned(), password: user.to_owned() };
    let response = AuthClient::new(connect(url).await).authenticate(login).await;
    response.expect("a login").into_inner().token
}

/// Like [`host`], for a test that has no runtime.
///
/// # Panics
///
/// When a call fails.
pub fn host_blocking(url: &str, tenants: &[(&str, &str)]) {
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(host(url, tenants));
}

/// Returns a blocking client of a user that [`host`] has added.
///
/// # Panics
///
/// When the login fails.
pub fn client(url: &str, user: &str) -> Client {
    Client::new(url).login(user, user).expect("a login")
}

/// Logs in for each request, since a change of keyspaces outdates a JWT.
async fn as_root<M>(url: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    let token = token(url, ROOT).await.parse().expect("a token is ASCII");
    request.metadata_mut().insert("token", token);
    request
}

async fn connect(url: &str) -> Channel {
    let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
    endpoint.connect().await.expect("a connection")
}
