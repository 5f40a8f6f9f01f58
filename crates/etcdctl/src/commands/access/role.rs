//! The commands below `role`.

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Kind, ParsedArgs};
use etcd_client_core::Client;
use etcd_client_core::key_range::{NUL, from_key, prefix_end, with_prefix};
use etcd_console::arguments::{at_most, exactly, text};
use etcd_console::output::{Printer, lines};
use etcd_console::settings::{connect, send};
use etcd_console::{AUTHENTICATION, Command, Result, run};
use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb as pb;

pub(crate) const ROLE: Command = Command {
    name: "role",
    about: "Role related commands. Use `etcdctl role --help` to see subcommands",
    description: "Role related commands",
    group: AUTHENTICATION,
    subcommands: &[ADD, DELETE, GET, GRANT_PERMISSION, LIST, REVOKE_PERMISSION],
    ..Command::EMPTY
};

const ADD: Command = Command {
    name: "add",
    synopsis: "add <role name> [flags]",
    about: "Adds a new role",
    action: run!(add),
    ..Command::EMPTY
};

const DELETE: Command = Command {
    name: "delete",
    synopsis: "delete <role name> [flags]",
    about: "Deletes a role",
    action: run!(delete),
    ..Command::EMPTY
};

const GET: Command = Command {
    name: "get",
    synopsis: "get <role name> [flags]",
    about: "Gets detailed information of a role",
    action: run!(get),
    ..Command::EMPTY
};

const GRANT_PERMISSION: Command = Command {
    name: "grant-permission",
    synopsis: "grant-permission [options] <role name> <permission type> <key> [endkey] [flags]",
    about: "Grants a key to a role",
    action: run!(grant_permission),
    flags: GRANT_PERMISSION_FLAGS,
    ..Command::EMPTY
};

const GRANT_PERMISSION_FLAGS: &[Flag] = &[
    Flag::new(
        "from-key",
        Kind::Bool,
        "false",
        "grant a permission of keys that are greater than or equal to the given key using byte \
         compare",
    ),
    Flag::new("prefix", Kind::Bool, "false", "grant a prefix permission"),
];

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists all roles",
    action: run!(list),
    ..Command::EMPTY
};

const REVOKE_PERMISSION: Command = Command {
    name: "revoke-permission",
    synopsis: "revoke-permission <role name> <key> [endkey] [flags]",
    about: "Revokes a key from a role",
    action: run!(revoke_permission),
    flags: REVOKE_PERMISSION_FLAGS,
    ..Command::EMPTY
};

const REVOKE_PERMISSION_FLAGS: &[Flag] = &[
    Flag::new(
        "from-key",
        Kind::Bool,
        "false",
        "revoke a permission of keys that are greater than or equal to the given key using byte \
         compare",
    ),
    Flag::new("prefix", Kind::Bool, "false", "revoke a prefix permission"),
];

async fn add(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "role add command requires role name as its argument")?;
    let done = format!("Role {name} created\n");
    send(args, pb::AuthRoleAddRequest { name }, done).await
}

async fn delete(args: &ParsedArgs) -> Result {
    let [role] = exactly(args, "role delete command requires role name as its argument")?;
    let done = format!("Role {role} deleted\n");
    send(args, pb::AuthRoleDeleteRequest { role }, done).await
}

async fn get(args: &ParsedArgs) -> Result {
    let [role] = exactly(args, "role get command requires role name as its argument")?;
    let (client, printer) = connect(args).await?;
    show(&client, printer, &role).await
}

async fn list(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "role list command requires no arguments")?;
    let (client, printer) = connect(args).await?;
    let response = client.call(pb::AuthRoleListRequest {}).await?;
    printer.print(&response, lines(&response.roles))
}

async fn grant_permission(args: &ParsedArgs) -> Result {
    let [name, _, key, rest @ ..] = &args.raw_arguments[..] else {
        return Err(Failure::bad_arguments(
            "role grant command requires role name, permission type, and key [endkey] as its \
             argument",
        ));
    };
    let (name, kind) = (text(name)?, &args.arguments[1]);
    let kind = Type::from_str_name(&kind.to_uppercase())
        .ok_or_else(|| Failure::bad_arguments(format!("invalid permission type: {kind}")))?;
    let (key, range_end) = keys(args, key, rest.first())?;
    at_most(args, 4)?;
    let perm = Some(Permission { perm_type: kind.into(), key, range_end });
    let done = format!("Role {name} updated\n");
    send(args, pb::AuthRoleGrantPermissionRequest { name, perm }, done).await
}

async fn revoke_permission(args: &ParsedArgs) -> Result {
    let [role, given, rest @ ..] = &args.raw_arguments[..] else {
        return Err(Failure::bad_arguments(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let (key, range_end) = keys(args, given, rest.first())?;
    at_most(args, 3)?;
    let start = if range_end.is_empty() { "Permission of key " } else { "Permission of range " };
    let done =
        [start.as_bytes(), &interval(given, &range_end), b" is revoked from role ", role, b"\n"]
            .concat();
    send(args, pb::AuthRoleRevokePermissionRequest { role: text(role)?, key, range_end }, done)
        .await
}

/// Prints the permissions of a role.
pub(super) async fn show(client: &Client, printer: Printer, role: &str) -> Result {
    let response = client.call(pb::AuthRoleGetRequest { role: role.to_owned() }).await?;
    let mut text = format!("Role {role}\n").into_bytes();
    for (title, excluded) in [("KV Read:\n", Type::Write), ("KV Write:\n", Type::Read)] {
        text.extend(title.bytes());
        if role == "root" && response.perm.is_empty() {
            text.extend(b"\t[, <open ended>\n");
        }
        for Permission { key, range_end, .. } in
            response.perm.iter().filter(|permission| permission.perm_type() != excluded)
        {
            text.push(b'\t');
            text.extend(interval(key, range_end));
            if !key.is_empty() && prefix_end(key) == range_end {
                text.extend([b" (prefix ", &key[..], b")"].concat());
            }
            text.push(b'\n');
        }
    }
    printer.print(&response, text)
}

fn interval(key: &[u8], end: &[u8]) -> Vec<u8> {
    match end {
        [] => key.to_vec(),
        [0] => [b"[", key, b", <open ended>"].concat(),
        _ => [b"[", key, b", ", end, b")"].concat(),
    }
}

/// The key and range end of a permission. An end after the empty key is ignored, as in etcd.
fn keys(args: &ParsedArgs, key: &[u8], end: Option<&Vec<u8>>) -> Result<(Bytes, Bytes)> {
    let keys =
        match (end.filter(|_| !key.is_empty()), args.is_true("prefix"), args.is_true("from-key")) {
            (_, false, false) if key.is_empty() => Ok((NUL, Bytes::new())),
            (end, false, false) => {
                Ok((key.to_vec().into(), end.cloned().unwrap_or_default().into()))
            }
            (None, true, false) => Ok(with_prefix(key)),
            (None, false, true) => Ok(from_key(key)),
            (None, true, true) => Err("--from-key and --prefix flags are mutually exclusive"),
            (Some(_), true, _) => Err("unexpected endkey argument with --prefix flag"),
            (Some(_), false, true) => Err("unexpected endkey argument with --from-key flag"),
        };
    keys.map_err(Failure::bad_arguments)
}
