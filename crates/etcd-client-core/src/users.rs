//! Changes of users that can be repeated after any failure.

use etcd_cli::Failure;
use etcd_proto::authpb::UserAddOptions;
use etcd_proto::etcdserverpb as pb;

use crate::config::Credentials;
use crate::{Client, Result};

/// The user that authentication needs, and its role.
pub const ROOT: &str = "root";

/// Adds root with the client's password unless it exists, and enables authentication.
pub async fn enable(client: &Client) -> Result {
    match &client.config.credentials {
        Credentials::Password { name, password } if name == ROOT => {
            add_user(client, ROOT, password, ROOT).await?
        }
        _ => return Err(Failure::bad_arguments("--enable needs the user root and a password")),
    }
    client.timed().call(pb::AuthEnableRequest {}).await?;
    // An existing root may have another password.
    Client::connect((*client.config).clone()).await.map(drop)
}

/// Adds what is missing of a user with a role. Without a password it can only use a certificate.
async fn add_user(client: &Client, user: &str, password: &str, role: &str) -> Result {
    let (client, user, role) = (client.timed(), user.to_owned(), role.to_owned());
    if !client.call(pb::AuthRoleListRequest {}).await?.roles.contains(&role) {
        client.call(pb::AuthRoleAddRequest { name: role.clone() }).await?;
    }
    if !client.call(pb::AuthUserListRequest {}).await?.users.contains(&user) {
        let request = pb::AuthUserAddRequest {
            name: user.clone(),
            password: password.to_owned(),
            options: Some(UserAddOptions { no_password: password.is_empty() }),
            hashed_password: String::new(),
        };
        client.call(request).await?;
    }
    if !client.call(pb::AuthUserGetRequest { name: user.clone() }).await?.roles.contains(&role) {
        client.call(pb::AuthUserGrantRoleRequest { user, role }).await?;
    }
    Ok(())
}
