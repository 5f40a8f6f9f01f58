//! The commands below `downgrade`.

use etcd_cli::{Failure, ParsedArgs};
use etcd_console::settings::connect;
use etcd_console::{Command, MAINTENANCE, Result, run};
use etcd_proto::etcdserverpb::DowngradeRequest;
use etcd_proto::etcdserverpb::downgrade_request::DowngradeAction;

pub(crate) const DOWNGRADE: Command = Command {
    name: "downgrade",
    about: "Downgrade related commands. Use `etcdctl downgrade --help` to see subcommands",
    description: "Downgrade related commands",
    group: MAINTENANCE,
    subcommands: &[CANCEL, ENABLE, VALIDATE],
    ..Command::EMPTY
};

const CANCEL: Command = Command {
    name: "cancel",
    synopsis: "cancel [flags]",
    about: "Cancel the ongoing downgrade action to cluster",
    action: run!(cancel),
    ..Command::EMPTY
};

const ENABLE: Command = Command {
    name: "enable",
    synopsis: "enable <TARGET_VERSION> [flags]",
    about: "Start a downgrade action to cluster",
    action: run!(enable),
    ..Command::EMPTY
};

const VALIDATE: Command = Command {
    name: "validate",
    synopsis: "validate <TARGET_VERSION> [flags]",
    about: "Validate downgrade capability before starting downgrade",
    action: run!(validate),
    ..Command::EMPTY
};

async fn validate(args: &ParsedArgs) -> Result {
    send(args, DowngradeAction::Validate, target_version(args)?).await
}

async fn enable(args: &ParsedArgs) -> Result {
    send(args, DowngradeAction::Enable, target_version(args)?).await
}

async fn cancel(args: &ParsedArgs) -> Result {
    send(args, DowngradeAction::Cancel, String::new()).await
}

async fn send(args: &ParsedArgs, action: DowngradeAction, version: String) -> Result {
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(DowngradeRequest { action: action.into(), version }).await?;
    let action = action.as_str_name().to_lowercase();
    printer.print(
        &response,
        format!("Downgrade {action} success, cluster version {}\n", response.version),
    )
}

fn target_version(args: &ParsedArgs) -> Result<String> {
    match &args.arguments[..] {
        [] => Err(Failure::bad_arguments("TARGET_VERSION not provided")),
        [version] if version.is_empty() => {
            Err(Failure::bad_arguments("target version not provided"))
        }
        [version] => Ok(version.clone()),
        _ => Err(Failure::bad_arguments("too many arguments")),
    }
}
