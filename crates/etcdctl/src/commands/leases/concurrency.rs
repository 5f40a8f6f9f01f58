//! The commands `lock` and `elect`.

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Kind, ParsedArgs};
use etcd_client_core::Client;
use etcd_client_core::log::log;
use etcd_client_core::method::WATCH;
use etcd_client_core::session::{DEFAULT_TTL_SECONDS, Session};
use etcd_client_core::watcher::Watcher;
use etcd_console::output::Printer;
use etcd_console::settings::connect;
use etcd_console::terminal::interruption;
use etcd_console::{CONCURRENCY, Command, Result, child, run};
use etcd_proto::etcdserverpb::range_request::SortOrder;
use etcd_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader, WatchCreateRequest};
use etcd_proto::mvccpb::event::EventType;

use super::lock_queue;

const LOCK_LOST: &str =
    "the lock was lost while the command ran, so another client may have held it";

pub(crate) const LOCK: Command = Command {
    name: "lock",
    synopsis: "lock <lockname> [exec-command arg1 arg2 ...] [flags]",
    about: "Acquires a named lock",
    group: CONCURRENCY,
    action: run!(lock),
    flags: &[
        Flag::new("list", Kind::Bool, "false", "show the holder and the queue, without joining it"),
        Flag::new("ttl", Kind::Int, "10", "timeout for session"),
    ],
    ..Command::EMPTY
};

pub(crate) const ELECT: Command = Command {
    name: "elect",
    synopsis: "elect <election-name> [proposal] [flags]",
    about: "Observes and participates in leader election",
    group: CONCURRENCY,
    action: run!(elect),
    flags: &[Flag::new("listen", Kind::Bool, "false", "observation mode").shorthand('l')],
    ..Command::EMPTY
};

async fn lock(args: &ParsedArgs) -> Result {
    let Some((name, command)) = args.raw_arguments.split_first() else {
        return Err(Failure::bad_arguments(
            "lock takes a lock name argument and an optional command to execute",
        ));
    };
    if args.is_true("list") && !command.is_empty() {
        return Err(Failure::bad_arguments("lock --list takes only the name of the lock"));
    }
    let (client, printer) = connect(args).await?;
    if args.is_true("list") {
        return lock_queue::list(&client, printer, name).await;
    }
    let ttl = Some(args.int("ttl")).filter(|&ttl| ttl > 0).unwrap_or(DEFAULT_TTL_SECONDS);
    let mut session = Session::start(&client, name, ttl).await?;
    let mut interrupted = interruption()?;
    let outcome = async {
        let (revision, own) = acquire(&session, Bytes::new(), &mut interrupted).await?;
        if own.kvs.is_empty() {
            return Err(Failure::error("mutex: session is expired"));
        }
        if command.is_empty() {
            printer.print(&own, printer.pairs(&own.kvs))?;
            return hold(&mut session, interrupted, "session expired").await;
        }
        let mut variables = vec![
            ("ETCD_LOCK_KEY", session.key.to_vec()),
            ("ETCD_LOCK_REV", revision.to_string().into()),
        ];
        // With nested locks, etcd's program passes on the variables of the outermost.
        variables.retain(|(name, _)| std::env::var_os(name).is_none());
        let held_at = own.header.unwrap_or_default().revision;
        run_while_held(command, &variables, session.lost(held_at)).await
    };
    match leave(outcome.await, session).await? {
        false if !command.is_empty() => Err(Failure::error(LOCK_LOST)),
        _ => Ok(()),
    }
}

/// Runs a command, and ends it if the lock is lost. It has then failed, whatever it returns.
async fn run_while_held(
    command: &[Vec<u8>],
    variables: &[(&str, Vec<u8>)],
    lost: impl Future<Output = ()>,
) -> Result {
    let mut is_lost = false;
    let stop = async {
        lost.await;
        is_lost = true;
        log("warn", "the lock is lost; sending SIGTERM to the command", &[]);
    };
    match child::run(command, variables, stop).await {
        Ok(()) if is_lost => Err(Failure::error(LOCK_LOST)),
        Err(Failure { status, message }) if is_lost => {
            Err(Failure { status, message: format!("{LOCK_LOST}: {message}") })
        }
        outcome => outcome,
    }
}

async fn elect(args: &ParsedArgs) -> Result {
    let arguments = match (&args.raw_arguments[..], args.is_true("listen")) {
        ([name], true) => Ok((name, None)),
        ([name, proposal], false) => Ok((name, Some(proposal))),
        ([_], false) => Err("no proposal argument but -l not set"),
        ([_, _], true) => Err("proposal given but -l is set"),
        _ => Err("elect takes one election name argument and an optional proposal argument"),
    };
    let (name, proposal) = arguments.map_err(Failure::bad_arguments)?;
    let (client, printer) = connect(args).await?;
    let mut session = Session::start(&client, name, DEFAULT_TTL_SECONDS).await?;
    let mut interrupted = interruption()?;
    let Some(proposal) = proposal else {
        return tokio::select! {
            () = interrupted => Ok(()),
            outcome = observe(&client, session.first(SortOrder::Ascend), printer) => outcome,
        };
    };
    let outcome = async {
        const EXPIRED: &str = "elect: session expired";
        let (_, own) = acquire(&session, proposal.clone().into(), &mut interrupted).await?;
        if own.kvs.is_empty() {
            return Err(Failure::error(EXPIRED));
        }
        printer.print(&own, printer.pairs(&own.kvs))?;
        hold(&mut session, interrupted, EXPIRED).await
    };
    leave(outcome.await, session).await.map(drop)
}

async fn acquire(
    session: &Session,
    value: Bytes,
    interrupted: impl Future,
) -> Result<(i64, RangeResponse)> {
    tokio::select! {
        _ = interrupted => Err(Failure::error("context canceled")),
        acquired = session.acquire(value) => Ok(acquired?),
    }
}

async fn hold(session: &mut Session, interrupted: impl Future, expired: &str) -> Result {
    tokio::select! {
        _ = interrupted => Ok(()),
        _ = &mut session.renewals => Err(Failure::error(expired)),
    }
}

/// Returns whether the session has kept its key until now.
async fn leave(outcome: Result, session: Session) -> Result<bool> {
    // A holder must learn of a lost lease at once, and the cluster is probably unreachable.
    if outcome.is_err() && session.renewals.is_finished() {
        return outcome.map(|()| false);
    }
    outcome.and(session.release().await.map_err(Failure::from))
}

/// Prints each leader's key, and every change of its value. `oldest` reads the leader's key.
async fn observe(client: &Client, oldest: RangeRequest, printer: Printer) -> Result {
    let lost = |_| Failure::error("elect: observer lost");
    let show = |header, kv| {
        let response = RangeResponse { header: Some(header), kvs: vec![kv], more: false, count: 0 };
        printer.print(&response, printer.pairs(&response.kvs))
    };
    'leaders: loop {
        let mut current = client.call(oldest.clone()).await.map_err(lost)?;
        let header = current.header.unwrap_or_default();
        let mut leader = current.kvs.first().map(|kv| kv.key.clone());
        if let Some(kv) = current.kvs.pop() {
            show(header, kv)?;
        }
        let RangeRequest { key, range_end, .. } = oldest.clone();
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: header.revision + 1,
            ..WatchCreateRequest::default()
        };
        let mut watcher = Watcher::create(client, WATCH, request).await.map_err(lost)?;
        loop {
            let response = watcher.changes().await.map_err(lost)?;
            for event in response.events {
                let (kind, kv) = (event.r#type(), event.kv.unwrap_or_default());
                // The first candidate in an empty queue leads.
                if *leader.get_or_insert_with(|| kv.key.clone()) != kv.key {
                    continue;
                }
                if kind == EventType::Delete {
                    continue 'leaders;
                }
                show(
                    ResponseHeader {
                        revision: kv.mod_revision,
                        ..response.header.unwrap_or_default()
                    },
                    kv,
                )?;
            }
        }
    }
}
