//! The commands below `auth`.

use etcd_cli::ParsedArgs;
use etcd_console::arguments::exactly;
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{AUTHENTICATION, Command, Result, run};
use etcd_proto::etcdserverpb as pb;

use super::auth_setup;

pub(crate) const AUTH: Command = Command {
    name: "auth",
    about: "Enable or disable authentication. Use `etcdctl auth --help` to see subcommands",
    description: "Enable or disable authentication",
    group: AUTHENTICATION,
    subcommands: &[DISABLE, ENABLE, STATUS, auth_setup::SETUP],
    ..Command::EMPTY
};

const DISABLE: Command = Command {
    name: "disable",
    synopsis: "disable [flags]",
    about: "Disables authentication",
    action: run!(disable),
    ..Command::EMPTY
};

const ENABLE: Command = Command {
    name: "enable",
    synopsis: "enable [flags]",
    about: "Enables authentication",
    action: run!(enable),
    ..Command::EMPTY
};

const STATUS: Command = Command {
    name: "status",
    synopsis: "status [flags]",
    about: "Returns authentication status",
    action: run!(status),
    ..Command::EMPTY
};

async fn enable(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "auth enable command does not accept any arguments")?;
    let client = connect(args).await?.0.timed();
    match client.call(pb::AuthEnableRequest {}).await {
        Err(error) if error.is("root user does not have root role") => {
            let root = || "root".to_owned();
            client.call(pb::AuthRoleAddRequest { name: root() }).await?;
            client.call(pb::AuthUserGrantRoleRequest { user: root(), role: root() }).await?;
            client.call(pb::AuthEnableRequest {}).await?
        }
        response => response?,
    };
    print("Authentication Enabled\n")
}

async fn disable(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "auth disable command does not accept any arguments")?;
    connect(args).await?.0.timed().call(pb::AuthDisableRequest {}).await?;
    print("Authentication Disabled\n")
}

async fn status(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "auth status command does not accept any arguments")?;
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(pb::AuthStatusRequest {}).await?;
    let (enabled, revision) = (response.enabled, response.auth_revision);
    printer
        .print(&response, format!("Authentication Status: {enabled}\nAuthRevision: {revision}\n"))
}
