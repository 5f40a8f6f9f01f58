//! `--tenant`: lets root use the keys of a user with a keyspace under that user's names.
//!
//! etcdctl adds the prefix itself. A proxy or etcd would drop a header that asks for it, and `undo` would then write
//! the wrong keys.

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, quote, shell_word};
use etcd_client_core::Client;
use etcd_console::Result;
use etcd_console::arguments::conflict;
use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::{TenantListRequest, TenantListResponse, TenantUser};

pub(crate) const FLAG: Flag = Flag::new(
    "tenant",
    Kind::Text,
    "",
    "as root, use the keyspace of this user, also before its own compactions",
);

/// The history of a restored cluster begins with its restore. The backup has the time before in another timeline.
pub const EARLIER_TIMELINE: &str =
    "For a time before the last restore of the cluster, take the keys from the continuous backup:";

pub(crate) const CLOSED_IN_FILE: &str =
    "the keyspace was closed when the snapshot was saved, so its keys may be half restored";

/// The keyspace that `--tenant` names.
pub(crate) struct Tenant {
    pub(crate) user: String,
    pub(crate) keyspace_id: u64,
}

/// The commands that follow [`EARLIER_TIMELINE`]. With a bump in the file, the cluster would need one too.
pub fn commands_for_earlier_timeline(user: &str) -> [String; 2] {
    let user = shell_word(user.as_bytes());
    [
        "etcdutl backup restore URL --to-time TIME --bump-revision 0 --to-snapshot FILE".to_owned(),
        format!("etcdctl tenant restore {user} --from-snapshot FILE --prefix ''"),
    ]
}

/// Refuses `--tenant` beside `--from-snapshot`, for a command that reads the file offline. Only the cluster knows a
/// tenant's keyspace.
pub(crate) fn check(args: &ParsedArgs) -> Result {
    match args.is_set(FLAG.name) && args.is_set("from-snapshot") {
        true => Err(conflict("from-snapshot", FLAG.name)),
        false => Ok(()),
    }
}

/// The client for the keys that the command line means, the [first revision](first_revision) that it may read, and
/// the tenant.
pub(super) async fn enter(
    args: &ParsedArgs,
    client: Client,
) -> Result<(Client, i64, Option<Tenant>)> {
    if !args.is_set(FLAG.name) {
        return Ok((client, 0, None));
    }
    args.check_once(&[FLAG.name])?;
    let name = args.text(FLAG.name);
    let list = list(&client).await?;
    let user = user_with_keyspace(&list, &name);
    let user = user.ok_or_else(|| Failure::error(no_keyspace(&name)))?;
    let client = client.in_namespace(Namespace::new(user.keyspace.as_str()));
    let tenant = Tenant { user: name, keyspace_id: user.keyspace_id };
    Ok((client, first_revision(&list, &user.keyspace), Some(tenant)))
}

/// The revision since which the keys of a prefix are those of its keyspace. One that was never open has no history.
pub(crate) fn first_revision(list: &TenantListResponse, prefix: &str) -> i64 {
    let opened = list.keyspaces.iter().find(|it| it.prefix == prefix && it.create_revision > 0);
    opened.map_or(list.header.unwrap_or_default().revision, |it| it.create_revision)
}

/// The users and keyspaces, with the prefixes that this client has to use.
pub(crate) async fn list(client: &Client) -> Result<TenantListResponse> {
    match client.timed().call(TenantListRequest::default()).await {
        Err(error) if error.is_unknown_method() => {
            Err(Failure::error("this server has no keyspaces, as etcd has none"))
        }
        Ok(list) if list.is_behind_namespace => Err(Failure::error(
            "this endpoint is a proxy with a --namespace, which changes the keys: use a member",
        )),
        list => Ok(list?),
    }
}

pub(crate) fn user_with_keyspace<'l>(
    list: &'l TenantListResponse,
    name: &str,
) -> Option<&'l TenantUser> {
    list.users.iter().find(|user| user.name == name && !user.keyspace.is_empty())
}

/// The doubt about a snapshot that is not this user's.
pub(crate) fn foreign_file(user: &str) -> String {
    format!(
        "the snapshot is not from the present keyspace of the user {}, so its keys may be another tenant's",
        quote(user)
    )
}

pub(crate) fn no_keyspace(name: &str) -> String {
    format!("there is no user {} with a keyspace, or this is not root", quote(name))
}
