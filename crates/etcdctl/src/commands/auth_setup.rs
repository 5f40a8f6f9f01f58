//! The command `auth setup`. The Helm chart's job runs it, as the image has no shell. It can be
//! repeated after any failure.

use std::collections::BTreeMap;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs};
use etcd_client_core::users::{ROOT, enable};
use etcd_config::LimitsFile;

use super::Command;
use super::tenant::limits::{self, LimitPlan};
use super::tenant::rights::{Rights, RightsPlan, permissions};
use crate::Result;
use crate::arguments::exactly;
use crate::output::lines;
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
        Flag::new("limits", Kind::Text, "", "the text of a limits file; other limits stay"),
    ],
    ..Command::EMPTY
};

async fn setup(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "auth setup command does not accept any arguments")?;
    let applications = args.is_set("applications").then(|| parse(&args.text("applications")));
    let applications = applications.transpose()?;
    let file = args.is_set("limits").then(|| parse_limits(&args.text("limits"))).transpose()?;
    let (client, _) = connect(args).await?;
    let mut limited = Ok(());
    if let Some(file) = file {
        let current = limits::current(&client).await?.limits.unwrap_or_default();
        let plan = LimitPlan::new(&file, current, false);
        print(lines(plan.lines()))?;
        // Neither rights nor authentication wait for a missing member.
        limited = plan.execute(&client).await;
    }
    if let Some(applications) = applications {
        let plan = RightsPlan::new(&client, &applications, Some(ROLE_PREFIX)).await?;
        print(lines(plan.lines()))?;
        plan.execute(&client).await?;
    }
    if args.is_true("enable") {
        enable(&client).await?;
        print("Authentication Enabled\n")?;
    }
    limited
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
            unnamed: None,
            role: Some(format!("{ROLE_PREFIX}{user}")),
            user,
            permissions: Some(permissions(&read, &read_write)),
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
            Err(invalid(format!("the rights of {user:?} belong into --applications")))
        }
        None => Ok(file),
    }
}
