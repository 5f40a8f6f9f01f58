//! The command `doctor`: what is wrong with a cluster, and what mends it. It only reads.

mod sample;
mod endpoints;
mod unlisted;
mod survey;
mod key_hashes;
mod key_differences;
mod finding;
mod different_data;
mod upkeep;
mod contents;
mod tenants;
mod keyspaces;
mod clients;
mod audit;
mod backup;
mod availability;
mod report;

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs};
use etcd_client_core::metrics_urls::MetricsUrls;
use etcd_console::arguments::exactly;
use etcd_console::settings::Settings;
use etcd_console::terminal::print;
use etcd_console::{Command, MAINTENANCE, Result, run};

use self::survey::Survey;

/// The command is hidden so that `do` still stands for `downgrade`.
pub(crate) const DOCTOR: Command = Command {
    name: "doctor",
    synopsis: "doctor [flags]",
    about: "Shows what is wrong with the cluster, and how to fix it",
    description: "Shows what is wrong with the cluster, and how to fix it. It changes nothing.\n\
                  Exits with 0 without a finding, 1 with any or without the permission to look, and 2 without a quorum or a connection.",
    is_hidden: true,
    group: MAINTENANCE,
    action: run!(doctor),
    flags: &[
        Flag::new("interval", Kind::Duration, "2s", "time between the two looks at each member"),
        Flag::new(
            "max-backup-lag",
            Kind::Duration,
            "5m0s",
            "how long changes may wait for the backup",
        ),
        Flag::new(
            "max-history",
            Kind::Uint,
            "100000",
            "revisions that may pile up without a compaction",
        ),
        MetricsUrls::FLAG,
    ],
    ..Command::EMPTY
};

async fn doctor(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "doctor command accepts no arguments")?;
    let interval = args
        .time_limit("interval")
        .ok_or_else(|| Failure::bad_arguments("--interval must be positive"))?;
    let Settings { config, printer, .. } = Settings::read(args).await?;
    let render = match printer.format {
        Format::Simple | Format::Table => report::text,
        Format::Json => report::json,
        _ => return Err(Failure::unsupported("doctor prints only text or JSON")),
    };
    let survey = Survey::take(config, &MetricsUrls(args.list("metrics-urls")), interval).await?;
    let mut findings = availability::check(&survey);
    // Any other advice could hit the wrong cluster.
    if survey.strangers.is_empty() {
        findings.extend(upkeep::check(&survey, args.uint("max-history")));
        contents::explain(&survey, &mut findings).await;
        findings.extend(tenants::check(&survey, &findings));
        findings.extend(keyspaces::check(&survey).await);
        findings.extend(clients::check(&survey));
        findings.extend(audit::check(&survey));
        findings.extend(backup::check(&survey, args.duration("max-backup-lag")));
    }
    print(render(&survey, &findings))?;
    match (survey.has_quorum, findings.is_empty()) {
        (true, true) => Ok(()),
        (true, false) => Err(Failure::silent(1)),
        (false, _) => Err(Failure::silent(2)),
    }
}
