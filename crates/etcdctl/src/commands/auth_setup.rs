//! The command `auth setup`. The Helm chart's job runs it, as the image has no shell. It can be
//! repeated after any failure.

use std::collections::BTreeMap;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs};
use etcd_client_core::users::{ROOT, enable};
use etcd_config::LimitsFile;

use super::Command;
use super::tenant::apply::{Applier, Mode};
use super::tenant::file::{CHART_ROLE_PREFIX, TenantFile};
use super::tenant::rights::{Rights, permissions};
use crate::Result;
use crate::arguments::exactly;
use crate::settings::connect;
use crate::terminal::print;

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
    let mut applied = Ok(());
    if applications.is_some() || limits.is_some() {
        let file = TenantFile {
            limits: limits.unwrap_or_default(),
            prunes_limits: false,
            pruned_roles: applications.is_some().then_some(CHART_ROLE_PREFIX),
            rights: applications.unwrap_or_default(),
        };
        applied = Applier::new(&client, file, Mode::Chart).run(&|| Ok(())).await.map(drop);
    }
    // Authentication does not wait for a missing member, which the first limits need.
    if args.is_true("enable") {
        enable(&client).await?;
        print("Authentication Enabled\n")?;
    }
    applied
}

fn parse(json: &str) -> Result<Vec<Rights>> {
    let invalid = |reason: String| Failure::bad_arguments(format!("--applications: {reason}"));
    let given: BTreeMap<String, BTreeMap<String, Vec<String>>> =
        serde_json::from_str(json).map_err(|error| invalid(error.to_string()))?;
    let mut applications = Vec::new();
    for (user, mut lists) in given {
        if user.is_empty() || user == ROOT {
            return Err(invalid(format!("no application can be called {user:?}")));
        }
        let [read, read_write] =
            ["read", "readWrite"].map(|it| lists.remove(it).unwrap_or_default());
        if let Some(unknown) = lists.keys().next() {
            return Err(invalid(format!("{unknown:?} is neither read nor readWrite")));
        }
        applications.push(Rights {
            missing_list: None,
            role: Some(format!("{CHART_ROLE_PREFIX}{user}")),
            user,
            permissions: permissions(&read, &read_write),
            password: None,
            replaces_password: false,
        });
    }
    Ok(applications)
}

fn parse_limits(text: &str) -> Result<LimitsFile> {
    let invalid = |reason: String| Failure::bad_arguments(format!("--limits: {reason}"));
    let file = LimitsFile::parse(text).map_err(invalid)?;
    match file.users.iter().find(|(_, user)| user.has_rights()) {
        Some((user, _)) => {
            Err(invalid(format!("the permissions of {user:?} belong into --applications")))
        }
        None => Ok(file),
    }
}
