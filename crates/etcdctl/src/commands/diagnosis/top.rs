//! The command `top`: a live view of members, requests, users and prefixes.

mod histogram;
mod keyboard;
mod layout;
mod users;
mod members;
mod prefixes;

use std::cell::RefCell;
use std::io::IsTerminal as _;
use std::time::Duration;

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, printable_json};
use etcd_client_core::metrics_urls::MetricsUrls;
use etcd_console::arguments::exactly;
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{Command, Result, UTILITY, run};
use tokio::time::sleep;

use self::layout::Layout;
use self::members::Members;
use self::prefixes::Prefixes;

/// Counting keys walks a member's index, so it is done less often than the rest.
const SCAN_INTERVAL: Duration = Duration::from_secs(30);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// The command is hidden so that `t` still stands for `txn`.
pub(crate) const TOP: Command = Command {
    name: "top",
    synopsis: "top [flags]",
    about: "Shows members, request rates, latencies and the biggest prefixes, live",
    description: "Shows members, request rates, latencies and the biggest prefixes, live. q ends it.\n\
                  With -w json, it prints one update as a line of JSON, or as many as --iterations says.",
    is_hidden: true,
    group: UTILITY,
    action: run!(top),
    flags: &[
        Flag::new("depth", Kind::Uint, "2", "path segments of a prefix; 0 reads no keys"),
        Flag::new("interval", Kind::Duration, "2s", "time between two updates"),
        Flag::new("iterations", Kind::Uint, "0", "exit after this many updates").shorthand('n'),
        MetricsUrls::FLAG,
        Flag::new("prefix", Kind::Text, "", "count only the keys with this prefix"),
        Flag::new(
            "rows",
            Kind::Uint,
            "5",
            "number of request types, of users and of prefixes to show",
        ),
    ],
    ..Command::EMPTY
};

async fn top(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "top command accepts no arguments")?;
    let interval = args
        .time_limit("interval")
        .ok_or_else(|| Failure::bad_arguments("--interval must be positive"))?;
    let (client, printer) = connect(args).await?;
    let updates = match (printer.format, args.uint("iterations")) {
        (Format::Fields | Format::Protobuf, _) => {
            return Err(Failure::unsupported("top prints only tables or JSON"));
        }
        (Format::Json, 0) => 1,
        (_, 0) => u64::MAX,
        (_, count) => count,
    };
    let (prefix, depth, rows) =
        (args.text("prefix"), args.uint("depth") as usize, args.uint("rows") as usize);
    let metrics_urls = MetricsUrls(args.list("metrics-urls"));
    let mut members = Members::find(&client).await?;
    let scan = || Prefixes::find(&client, prefix.as_bytes(), depth, rows);
    let prefixes = RefCell::new(scan().await);
    let rescan = async {
        loop {
            sleep(SCAN_INTERVAL).await;
            prefixes.replace(scan().await);
        }
    };
    let draw = async {
        let clear = if std::io::stdout().is_terminal() { CLEAR_SCREEN } else { "" };
        members.sample(&client, &metrics_urls, interval).await;
        let mut pause = sleep(interval);
        for _ in 0..updates {
            pause.await;
            pause = sleep(interval);
            members.sample(&client, &metrics_urls, interval).await;
            if printer.format == Format::Json {
                let mut update = members.json(rows);
                update["users"] = members.users(rows).json();
                update["prefixes"] = prefixes.borrow().json();
                print(printable_json(&update.to_string()) + "\n")?;
            } else {
                let update = Layout::fit(rows, |layout| {
                    let users = members.users(layout.rows).render(layout);
                    members.render(layout) + &users + &prefixes.borrow().render(layout)
                });
                print(format!("{clear}{update}"))?;
            }
        }
        Ok(())
    };
    tokio::select! {
        biased;
        outcome = keyboard::quit() => outcome,
        outcome = draw => outcome,
        never = rescan => never,
    }
}
