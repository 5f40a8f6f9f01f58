//! The command `auth setup`. The Helm chart's job runs it, as the image has no shell. It can be
//! repeated after any failure.

use std::collections::BTreeMap;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, printable};
use etcd_client_core::Client;
use etcd_client_core::key_range::with_prefix;
use etcd_client_core::users::{ROOT, add_user, enable};
use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb as pb;

use super::Command;
use crate::Result;
use crate::arguments::exactly;
use crate::settings::connect;
use crate::terminal::print;

/// This command owns the roles whose names start so.
const ROLE_PREFIX: &str = "etcdctl-setup/";

pub(super) const SETUP: Command = Command {
    name: "setup",
    synopsis: "setup [flags]",
    about: "Gives each application a user and a role, and enables authentication",
    is_hidden: true,
    action: run!(setup),
    flags: &[
        Flag::new(
            "applications",
            Kind::Text,
            "",
            r#"the prefixes of all applications, as {"NAME": {"read": [...], "readWrite": [...]}}"#,
        ),
        Flag::new(
            "enable",
            Kind::Bool,
            "false",
            "add root with the password of this client, and enable authentication",
        ),
    ],
    ..Command::EMPTY
};

/// The permissions of each user.
type Applications = BTreeMap<String, Vec<Permission>>;

async fn setup(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "auth setup command does not accept any arguments")?;
    let applications = args.is_set("applications").then(|| parse(&args.text("applications")));
    let applications = applications.transpose()?;
    let (client, _) = connect(args).await?;
    if let Some(applications) = applications {
        delete_other_roles(&client, &applications).await?;
        for (user, permissions) in applications {
            let role = format!("{ROLE_PREFIX}{user}");
            add_user(&client, &user, "", &role).await?;
            set_permissions(&client, &role, permissions).await?;
            print(printable(&format!("Role {role} is granted to user {user}")) + "\n")?;
        }
    }
    if !args.is_true("enable") {
        return Ok(());
    }
    enable(&client).await?;
    print("Authentication Enabled\n")
}

fn parse(json: &str) -> Result<Applications> {
    let invalid = |reason: String| Failure::bad_arguments(format!("--applications: {reason}"));
    let given: BTreeMap<String, BTreeMap<String, Vec<String>>> =
        serde_json::from_str(json).map_err(|error| invalid(error.to_string()))?;
    let mut applications = Applications::new();
    for (user, mut lists) in given {
        if user.is_empty() || user == ROOT {
            return Err(invalid(format!("no application can be called {user:?}")));
        }
        let mut prefixes = BTreeMap::new();
        for (list, kind) in [("read", Type::Read), ("readWrite", Type::Readwrite)] {
            prefixes.extend(lists.remove(list).into_iter().flatten().map(|prefix| (prefix, kind)));
        }
        if let Some(unknown) = lists.keys().next() {
            return Err(invalid(format!("{unknown:?} is neither read nor readWrite")));
        }
        let permissions = prefixes.into_iter().map(|(prefix, kind)| {
            let (key, range_end) = with_prefix(prefix.as_bytes());
            Permission { perm_type: kind.into(), key, range_end }
        });
        applications.insert(user, permissions.collect());
    }
    Ok(applications)
}

/// The users of the roles stay: an administrator may have given them other roles.
async fn delete_other_roles(client: &Client, applications: &Applications) -> Result {
    for role in client.timed().call(pb::AuthRoleListRequest {}).await?.roles {
        if role.strip_prefix(ROLE_PREFIX).is_some_and(|user| !applications.contains_key(user)) {
            client.timed().call(pb::AuthRoleDeleteRequest { role: role.clone() }).await?;
            print(format!("Role {} deleted\n", printable(&role)))?;
        }
    }
    Ok(())
}

/// Grants before it revokes, so that a running application never loses a key that it keeps.
async fn set_permissions(client: &Client, role: &str, wanted: Vec<Permission>) -> Result {
    let current = client.timed().call(pb::AuthRoleGetRequest { role: role.to_owned() }).await?.perm;
    for permission in wanted.iter().filter(|permission| !current.contains(permission)) {
        let (name, perm) = (role.to_owned(), Some(permission.clone()));
        client.timed().call(pb::AuthRoleGrantPermissionRequest { name, perm }).await?;
    }
    for Permission { key, range_end, .. } in current {
        if !wanted.iter().any(|kept| kept.key == key && kept.range_end == range_end) {
            let role = role.to_owned();
            client
                .timed()
                .call(pb::AuthRoleRevokePermissionRequest { role, key, range_end })
                .await?;
        }
    }
    Ok(())
}
