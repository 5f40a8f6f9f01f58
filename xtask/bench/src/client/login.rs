//! An ordinary user, whose permissions the members must check.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use etcd_proto::authpb::{Permission, permission};
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest,
};

use crate::client::admin_client::AdminClient;
use crate::client::tonic_connection::TonicConnection;

/// The name of the user and of its role.
pub(crate) const NAME: &str = "app";
const PASSWORD: &str = "benchmark";

/// Adds the user, with access to the keys from `a` up to `z`, and enables authentication.
pub(crate) async fn require(address: SocketAddr) -> Result<()> {
    add(address, NAME, ["a", "z"].map(str::to_owned)).await?;
    enable(address).await?;
    // Later, a login that cannot work would look like a member that is still starting.
    connect(address).await.map(drop)
}

/// Adds a user and a role of one name, with access to a range of keys.
pub(crate) async fn add(address: SocketAddr, user: &str, [key, end]: [String; 2]) -> Result<()> {
    add_without_role(address, user).await?;
    let mut auth = auth(&TonicConnection::open(address).await?);
    let name = || user.to_owned();
    auth.role_add(AuthRoleAddRequest { name: name() }).await?;
    let perm_type = permission::Type::Readwrite as i32;
    let perm = Some(Permission { perm_type, key: key.into(), range_end: end.into() });
    auth.role_grant_permission(AuthRoleGrantPermissionRequest { name: name(), perm }).await?;
    auth.user_grant_role(AuthUserGrantRoleRequest { user: name(), role: name() }).await?;
    Ok(())
}

pub(crate) async fn add_without_role(address: SocketAddr, user: &str) -> Result<()> {
    let password = PASSWORD.to_owned();
    let request = AuthUserAddRequest { name: user.to_owned(), password, ..Default::default() };
    auth(&TonicConnection::open(address).await?).user_add(request).await?;
    Ok(())
}

/// Writes a signing key to `file`, and returns the flag with which members issue JWTs.
pub(crate) fn jwt_flag(file: &Path) -> Result<String> {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    std::fs::write(file, pair.serialize_pem())?;
    Ok(format!("--auth-token=jwt,priv-key={},sign-method=ES256", file.display()))
}

/// Returns the flag with which etcdctl logs the user in.
pub(crate) fn user_flag(user: &str) -> String {
    format!("--user={user}:{PASSWORD}")
}

pub(crate) async fn enable(address: SocketAddr) -> Result<()> {
    AdminClient::new(address)?.enable_auth(PASSWORD).await
}

/// Opens a connection whose requests carry a new token of the user of [`require`].
pub(crate) async fn connect(address: SocketAddr) -> Result<TonicConnection> {
    connect_as(address, NAME).await
}

pub(crate) async fn connect_as(address: SocketAddr, user: &str) -> Result<TonicConnection> {
    let connection = TonicConnection::open(address).await?;
    let token = token(&connection, user).await?;
    Ok(connection.with_token(token.parse()?))
}

/// Logs the user in.
pub(crate) async fn token(connection: &TonicConnection, user: &str) -> Result<String> {
    let request = AuthenticateRequest { name: user.to_owned(), password: PASSWORD.to_owned() };
    Ok(auth(connection).authenticate(request).await?.into_inner().token)
}

fn auth(connection: &TonicConnection) -> AuthClient<TonicConnection> {
    AuthClient::with_origin(connection.clone(), connection.origin())
}
