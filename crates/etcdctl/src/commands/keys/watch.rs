//! The command `watch`.

use std::os::unix::ffi::OsStringExt as _;

use etcd_cli::{Failure, Flag, Invocation, Kind, ParsedArgs, Program, print_error, quote};
use etcd_client_core::error::{COMPACTED, Error};
use etcd_client_core::key_range;
use etcd_client_core::method::WATCH_WITH_LEADER;
use etcd_client_core::watcher::Watcher;
use etcd_console::environment::{WATCH_KEY, WATCH_RANGE_END};
use etcd_console::output::Printer;
use etcd_console::settings::connect;
use etcd_console::terminal::{print, read_line};
use etcd_console::{Command, KEY_VALUE, Result, child, run, words};
use etcd_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch::{Receiver, Sender};
use tokio::task::spawn_blocking;

pub(crate) const WATCH: Command = Command {
    name: "watch",
    synopsis: "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...] \
               [flags]",
    about: "Watches events stream on keys or prefixes",
    group: KEY_VALUE,
    action: run!(watch),
    flags: WATCH_FLAGS,
    ..Command::EMPTY
};

const WATCH_FLAGS: &[Flag] = &[
    Flag::new("interactive", Kind::Bool, "false", "Interactive mode").shorthand('i'),
    Flag::new("prefix", Kind::Bool, "false", "Watch on a prefix if prefix is set"),
    Flag::new(
        "prev-kv",
        Kind::Bool,
        "false",
        "get the previous key-value pair before the event happens",
    ),
    Flag::new(
        "progress-notify",
        Kind::Bool,
        "false",
        "get periodic watch progress notification from server",
    ),
    Flag::new("rev", Kind::Int, "0", "Revision to start watching"),
];

/// The syntax of a line in interactive mode.
const LINE: &Program<()> =
    &Program { root: etcd_cli::Command { flags: WATCH_FLAGS, ..etcd_cli::Command::EMPTY } };

const BAD_COUNT: &str = "bad number of arguments";

type Words = Vec<Vec<u8>>;

async fn watch(args: &ParsedArgs) -> Result {
    let preset = preset_keys()?;
    if args.is_true("interactive") {
        return interact(args, &preset).await;
    }
    let (keys, command) = keys_and_command(args, &preset)?;
    let (client, printer) = connect(args).await?;
    let request = request(args, &keys).map_err(Failure::bad_arguments)?;
    match Watcher::create(&client, WATCH_WITH_LEADER, request).await {
        Ok(watcher) => follow(watcher, printer, command, Sender::new(()).subscribe()).await?,
        Err(error) => print_end(printer, &error)?,
    }
    Err(Failure::interrupted("watch is canceled by the server"))
}

/// Reads `watch` and `progress` commands until the input ends.
async fn interact(args: &ParsedArgs, preset: &Words) -> Result {
    let (client, printer) = connect(args).await?;
    let progress = Sender::new(());
    let mut watchers = FuturesUnordered::new();
    loop {
        let mut input = spawn_blocking(read_line);
        let line = loop {
            tokio::select! {
                line = &mut input => break line?,
                Some(outcome) = watchers.next() => outcome?,
            }
        };
        let line = line.map_err(|error| {
            Failure::invalid_input(format!("error reading watch request line: {error}"))
        })?;
        let (words, line) = (words::split(&line)?, String::from_utf8_lossy(&line));
        let reject = |reason: &str| print_error(&format!("Invalid command {line} ({reason})\n"));
        match words.first().map(Vec::as_slice) {
            None => {
                print_error(&format!("Invalid command: {line} (watch and progress supported)\n"))
            }
            Some(b"progress") => progress.send_replace(()),
            Some(b"watch") if words.len() == 1 && preset.is_empty() => {
                reject("command type or key is not provided")
            }
            Some(b"watch") => {
                let args =
                    Invocation::of(LINE, &words[1..]).parse().map_err(Failure::bad_arguments)?;
                let (keys, command) = keys_and_command(&args, preset)?;
                let Ok(request) = request(&args, &keys).map_err(reject) else { continue };
                match Watcher::create(&client, WATCH_WITH_LEADER, request).await {
                    Ok(watcher) => {
                        watchers.push(follow(watcher, printer, command, progress.subscribe()))
                    }
                    Err(error) => print_end(printer, &error)?,
                }
            }
            Some(_) => reject("only support watch"),
        }
    }
}

/// The key and range end that variables give, if any.
fn preset_keys() -> Result<Words> {
    let [key, end] = [WATCH_KEY, WATCH_RANGE_END]
        .map(|name| std::env::var_os(name).unwrap_or_default().into_vec());
    if key.is_empty() && !end.is_empty() {
        return Err(Failure::bad_arguments(format!(
            "{WATCH_KEY} is empty but got {WATCH_RANGE_END}={}",
            quote(end)
        )));
    }
    Ok([key, end].into_iter().filter(|key| !key.is_empty()).collect())
}

fn keys_and_command(args: &ParsedArgs, preset: &Words) -> Result<(Words, Words)> {
    let (keys, command) =
        args.raw_arguments.split_at(args.separator.unwrap_or(args.arguments.len()));
    let detail = if args.separator.is_some() && command.is_empty() {
        " (found separator --, but no commands)"
    } else if !keys.is_empty() && !preset.is_empty() {
        " (found conflicting environment key)"
    } else if args.arguments.is_empty() && preset.is_empty() {
        ""
    } else {
        return Ok(([keys, preset].concat(), command.to_vec()));
    };
    Err(Failure::bad_arguments(format!("{BAD_COUNT}{detail}")))
}

fn request(args: &ParsedArgs, keys: &[Vec<u8>]) -> Result<WatchCreateRequest, &'static str> {
    let (key, range_end) = match (keys, args.is_true("prefix")) {
        ([] | [_, _, _, ..], _) => return Err(BAD_COUNT),
        ([_, _], true) => return Err("`range_end` and `--prefix` are mutually exclusive"),
        ([key, end], false) => (key.clone().into(), end.clone().into()),
        ([key], true) => key_range::with_prefix(key),
        ([key], false) => (key.clone().into(), bytes::Bytes::new()),
    };
    Ok(WatchCreateRequest {
        key,
        range_end,
        start_revision: args.int("rev"),
        prev_kv: args.is_true("prev-kv"),
        progress_notify: args.is_true("progress-notify"),
        ..WatchCreateRequest::default()
    })
}

/// Prints the responses of a watcher until the server ends it.
async fn follow(
    mut watcher: Watcher,
    printer: Printer,
    command: Words,
    mut progress: Receiver<()>,
) -> Result {
    loop {
        let response = tokio::select! {
            response = watcher.next() => response,
            Ok(()) = progress.changed() => {
                watcher.request_progress();
                continue;
            }
        };
        let response = match response {
            Ok(response) => WatchResponse { watch_id: 0, ..response },
            Err(error) => return print_end(printer, &error),
        };
        if response.compact_revision != 0 {
            print_error(&format!("watch was canceled ({COMPACTED})\n"));
            return printer.print(&response, "");
        }
        if response.canceled {
            return Ok(());
        }
        if response.events.is_empty() {
            print(format!("progress notify: {}\n", response.header.unwrap_or_default().revision))?;
        }
        printer.print(&response, printer.events(&response))?;
        if !command.is_empty() {
            run_for_events(&command, response).await?;
        }
    }
}

async fn run_for_events(command: &Words, response: WatchResponse) -> Result {
    for event in response.events {
        let (kind, kv) = (event.r#type(), event.kv.unwrap_or_default());
        let variables = [
            (
                "ETCD_WATCH_REVISION",
                response.header.unwrap_or_default().revision.to_string().into(),
            ),
            ("ETCD_WATCH_EVENT_TYPE", quote(kind.as_str_name()).into()),
            ("ETCD_WATCH_KEY", quote(kv.key).into()),
            ("ETCD_WATCH_VALUE", quote(kv.value).into()),
        ];
        if let Err(Failure { message, .. }) =
            child::run(command, &variables, std::future::pending()).await
        {
            let words = command.iter().map(quote).collect::<Vec<_>>().join(" ");
            print_error(&format!("command [{words}] error ({message})\n"));
            return Err(Failure::silent(1));
        }
    }
    Ok(())
}

fn print_end(printer: Printer, error: &Error) -> Result {
    print_error(&format!("watch was canceled ({error})\n"));
    let header = Some(ResponseHeader::default());
    printer.print(&WatchResponse { header, canceled: true, ..WatchResponse::default() }, "")
}
