//! The command `pod`, which the containers of the Helm chart run.

use std::path::Path;

use etcd_cli::{Flag, Kind, ParsedArgs};
use etcd_console::arguments::exactly;
use etcd_console::settings::Settings;
use etcd_console::terminal::{interruption, print};
use etcd_console::{Command, Result, run};

use super::snapshot::save_to;

pub(crate) const POD: Command = Command {
    name: "pod",
    synopsis: "pod [flags] -- <server> [arguments]",
    about: "Runs the server in a pod of the Helm chart",
    is_hidden: true,
    action: run!(pod),
    flags: &[
        Flag::new("statefulset", Kind::Text, "", "the name of the voters' StatefulSet"),
        Flag::new("domain", Kind::Text, "", "the DNS domain of its pods"),
        Flag::new("replica-domain", Kind::Text, "", "the DNS domain of the read replicas' pods"),
        Flag::new("password-file", Kind::Text, "", "the user's password, read at each login"),
        Flag::new("check", Kind::Bool, "false", "run no server, but say what the pods wait for"),
        Flag::new("snapshot", Kind::Text, "", "run no server, but save a snapshot to this file"),
        Flag::new("compare", Kind::Bool, "false", "run no server, but judge these pods' metrics"),
        Flag::new("procedures", Kind::Uint, "1", "with --compare, the version of procedures.sh"),
        Flag::new("force", Kind::Text, "", "with --compare, the pod that is to be forced"),
        Flag::new("accept-loss", Kind::Bool, "false", "with --force, another copy may have more"),
        Flag::new(
            "call-off",
            Kind::Text,
            "",
            "run no server, but make a volume skip this recovery",
        ),
    ],
    ..Command::EMPTY
};

async fn pod(args: &ParsedArgs) -> Result {
    if args.is_true("check") {
        etcd_pod::check(args, &Settings::read(args).await?.config).await?;
        return print("No pod waits\n");
    }
    if args.is_set("snapshot") {
        let path = args.text("snapshot");
        let keep_highest = |new: &str| etcd_pod::keep_highest(Path::new(&path), Path::new(new));
        return save_to(args, &path, keep_highest).await;
    }
    if args.is_set("call-off") {
        let [data_dir] = exactly(args, "--call-off expects the data directory")?;
        return etcd_pod::call_off(Path::new(&data_dir), &args.text("call-off"));
    }
    if args.is_true("compare") {
        return etcd_pod::compare(args, print);
    }
    let interruption = interruption()?;
    etcd_pod::run(args, Settings::read(args).await?.config, interruption).await
}
