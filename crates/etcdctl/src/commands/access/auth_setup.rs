//! The command `auth setup`. The Helm chart's job runs it, as the image has no shell. It can be
//! repeated after any failure.

use std::collections::BTreeMap;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, quote};
use etcd_client_core::Client;
use etcd_client_core::key_range::NUL;
use etcd_client_core::users::{ROOT, enable};
use etcd_config::LimitsFile;
use etcd_console::arguments::exactly;
use etcd_console::output::word;
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{Command, Result, run};
use etcd_proto::etcdserverpb::{AuthStatusRequest, RangeRequest};
use serde_json::Value;

use super::tenant::apply::{Applier, Mode};
use super::tenant::file::{CHART_ROLE_PREFIX, TenantFile};
use super::tenant::ranges::permissions;
use super::tenant::rights::Rights;

pub(super) const SETUP: Command = Command {
    name: "setup",
    synopsis: "setup [flags]",
    about: "Gives each application a user with a role or a keyspace, and enables authentication",
    is_hidden: true,
    action: run!(setup),
    flags: &[
        Flag::new(
            "applications",
            Kind::Text,
            "",
            r#"the prefixes of all applications, as {"NAME": {"read": [...], "readWrite": [...]}} or {"NAME": {"keyspace": "..."}}"#,
        ),
        Flag::new(
            "enable",
            Kind::Bool,
            "false",
            "add root with the password of this client, and enable authentication",
        ),
        Flag::new("limits", Kind::Text, "", "the text of a limits file; other limits stay"),
    ],
    ..Command::EMPTY
};

async fn setup(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "auth setup command does not accept any arguments")?;
    let applications = args.is_set("applications").then(|| parse(&args.text("applications")));
    let applications = applications.transpose()?;
    let limits = args.is_set("limits").then(|| parse_limits(&args.text("limits"))).transpose()?;
    let (client, _) = connect(args).await?;
    let file = (applications.is_some() || limits.is_some()).then(|| TenantFile {
        limits: limits.unwrap_or_default(),
        prunes_limits: false,
        pruned_roles: applications.is_some().then_some(CHART_ROLE_PREFIX),
        rights: applications.unwrap_or_default(),
    });
    if !args.is_true("enable") {
        return apply(&client, file).await;
    }
    // Keyspaces need authentication, while the other applications need their roles before it is on.
    let has_keyspace = |it: &Rights| it.keyspace.is_some();
    let later = file.clone().filter(|file| file.rights.iter().any(has_keyspace));
    if let Some(later) = &later {
        check_earlier_keys(&client, &later.rights).await?;
    }
    let mut first = file;
    if let Some(first) = first.as_mut().filter(|_| later.is_some()) {
        first.rights.retain(|it| !has_keyspace(it));
        first.limits = LimitsFile::default();
        first.pruned_roles = None;
    }
    let applied = apply(&client, first).await;
    // Authentication does not wait for a missing member, which the first limits need.
    enable(&client).await?;
    print("Authentication Enabled\n")?;
    applied?;
    apply(&client, later).await
}

/// While authentication is off, an application writes its keys without the prefix of its keyspace, and would miss them
/// afterwards. So each key that exists by then must be in the permissions of an application without a keyspace.
async fn check_earlier_keys(client: &Client, applications: &[Rights]) -> Result {
    let client = client.timed();
    if client.call(AuthStatusRequest {}).await?.enabled {
        return Ok(());
    }
    let permissions = || applications.iter().flat_map(|it| &it.permissions);
    let mut request =
        RangeRequest { key: NUL, range_end: NUL, limit: 1, keys_only: true, ..Default::default() };
    while let Some(first) = client.call(request.clone()).await?.kvs.pop() {
        let is_before = |end: &[u8]| end == NUL || first.key < end;
        match permissions().find(|it| it.key <= first.key && is_before(&it.range_end)) {
            Some(permission) if permission.range_end == NUL => break,
            Some(permission) => request.key = permission.range_end.clone(),
            None => {
                return Err(Failure::error(format!(
                    "nothing was changed: the key {} was written while authentication is off, and an application \
                     that has written it would find its keyspace empty. Stop the applications that get keyspaces, \
                     turn authentication on without them, and migrate their keys with `etcdctl tenant restore`",
                    word(&first.key)
                )));
            }
        }
    }
    Ok(())
}

async fn apply(client: &Client, file: Option<TenantFile>) -> Result {
    let Some(file) = file else { return Ok(()) };
    Applier::new(client, file, Mode::Chart).run(&|| Ok(())).await.map(drop)
}

fn parse(json: &str) -> Result<Vec<Rights>> {
    let invalid = |reason: String| Failure::bad_arguments(format!("--applications: {reason}"));
    let given: BTreeMap<String, BTreeMap<String, Value>> =
        serde_json::from_str(json).map_err(|error| invalid(error.to_string()))?;
    given.into_iter().map(|(user, entry)| application(user, entry).map_err(invalid)).collect()
}

fn application(user: String, mut entry: BTreeMap<String, Value>) -> Result<Rights, String> {
    if user.is_empty() || user == ROOT {
        return Err(format!("no application can be called {}", quote(user)));
    }
    let keyspace = match entry.remove("keyspace") {
        None => None,
        Some(Value::String(prefix)) if !prefix.is_empty() && entry.is_empty() => Some(prefix),
        Some(_) => {
            return Err(format!(
                "the keyspace of {} must be a prefix, and its only entry",
                quote(user)
            ));
        }
    };
    let mut list = |name| {
        let list = entry.remove(name).map(serde_json::from_value::<Vec<String>>);
        list.unwrap_or(Ok(Vec::new())).map_err(|error| error.to_string())
    };
    let permissions = permissions(&list("read")?, &list("readWrite")?);
    if let Some(unknown) = entry.keys().next() {
        return Err(format!("{} is neither read nor readWrite nor keyspace", quote(unknown)));
    }
    Ok(Rights {
        missing_list: None,
        role: Some(format!("{CHART_ROLE_PREFIX}{user}")),
        user,
        keyspace,
        permissions,
        password: None,
        replaces_password: false,
    })
}

fn parse_limits(text: &str) -> Result<LimitsFile> {
    let invalid = |reason: String| Failure::bad_arguments(format!("--limits: {reason}"));
    let file = LimitsFile::parse(text).map_err(invalid)?;
    match file.users.iter().find(|(_, user)| user.has_rights()) {
        Some((user, _)) => {
            Err(invalid(format!("the permissions of {} belong into --applications", quote(user))))
        }
        None => Ok(file),
    }
}
