//! The commands below `lease`.

use std::time::Duration;

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, table};
use etcd_client_core::Client;
use etcd_client_core::keep_alive::{End, KeepAlive};
use etcd_client_core::method;
use etcd_console::arguments::{bad_id, exactly, parse_int};
use etcd_console::output::{lease_id, lines};
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{Command, KEY_VALUE, Result, run};
use etcd_proto::etcdserverpb as pb;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

/// How many leases a table asks about at once.
const CONCURRENT_CALLS: usize = 32;
const NOT_FOUND: &str = "etcdserver: requested lease not found";

pub(crate) const LEASE: Command = Command {
    name: "lease",
    about: "Lease related commands. Use `etcdctl lease --help` to see subcommands",
    description: "Lease related commands",
    group: KEY_VALUE,
    subcommands: &[GRANT, KEEP_ALIVE, LIST, REVOKE, TIMETOLIVE],
    ..Command::EMPTY
};

const GRANT: Command = Command {
    name: "grant",
    synopsis: "grant <ttl> [flags]",
    about: "Creates leases",
    action: run!(grant),
    ..Command::EMPTY
};

const KEEP_ALIVE: Command = Command {
    name: "keep-alive",
    synopsis: "keep-alive [options] <leaseID> [flags]",
    about: "Keeps leases alive (renew)",
    action: run!(keep_alive),
    flags: &[Flag::new(
        "once",
        Kind::Bool,
        "false",
        "Resets the keep-alive time to its original value and cobrautl.Exits immediately",
    )],
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "List all active leases",
    action: run!(list),
    ..Command::EMPTY
};

const REVOKE: Command = Command {
    name: "revoke",
    synopsis: "revoke <leaseID> [flags]",
    about: "Revokes leases",
    action: run!(revoke),
    ..Command::EMPTY
};

const TIMETOLIVE: Command = Command {
    name: "timetolive",
    synopsis: "timetolive <leaseID> [options] [flags]",
    about: "Get lease information",
    action: run!(timetolive),
    flags: &[Flag::new("keys", Kind::Bool, "false", "Get keys attached to this lease")],
    ..Command::EMPTY
};

async fn grant(args: &ParsedArgs) -> Result {
    let [ttl] = exactly(args, "lease grant command needs TTL argument")?;
    let ttl = parse_int(&ttl, 10)
        .map_err(|reason| Failure::bad_arguments(format!("bad TTL ({reason})")))?;
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(pb::LeaseGrantRequest { ttl, id: 0 }).await;
    let response =
        response.map_err(|error| Failure::error(format!("failed to grant lease ({error})")))?;
    printer.print(
        &response,
        format!("lease {} granted with TTL({}s)\n", lease_id(response.id), response.ttl),
    )
}

async fn revoke(args: &ParsedArgs) -> Result {
    let id = id(args, "lease revoke command needs 1 argument")?;
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(pb::LeaseRevokeRequest { id }).await;
    let response =
        response.map_err(|error| Failure::error(format!("failed to revoke lease ({error})")))?;
    printer.print(&response, format!("lease {} revoked\n", lease_id(id)))
}

async fn timetolive(args: &ParsedArgs) -> Result {
    let id = id(args, "lease timetolive command needs lease ID as argument")?;
    let keys = args.is_true("keys");
    let (client, printer) = connect(args).await?;
    let response = client
        .call(pb::LeaseTimeToLiveRequest { id, keys })
        .await
        .map_err(Failure::bad_connection)?;
    let (id, granted, remaining) = (lease_id(response.id), response.granted_ttl, response.ttl);
    if (granted, remaining) == (0, -1) {
        return printer.print(&response, format!("lease {id} already expired\n"));
    }
    let mut text =
        format!("lease {id} granted with TTL({granted}s), remaining({remaining}s)").into_bytes();
    if keys {
        text.extend([b", attached keys([", &response.keys.join(&b' ')[..], b"])"].concat());
    }
    text.push(b'\n');
    printer.print(&response, text)
}

async fn list(args: &ParsedArgs) -> Result {
    let (client, printer) = connect(args).await?;
    let response = client.call(pb::LeaseLeasesRequest {}).await.map_err(Failure::bad_connection)?;
    if printer.format == Format::Table {
        return print(list_table(&client, &response.leases).await?);
    }
    let ids = lines(response.leases.iter().map(|lease| lease_id(lease.id)));
    printer.print(&response, format!("found {} leases\n{ids}", response.leases.len()))
}

/// Leaves out the leases that have ended since they were listed.
async fn list_table(client: &Client, leases: &[pb::LeaseStatus]) -> Result<String> {
    let ask = async |lease: &pb::LeaseStatus| {
        client.timed().call(pb::LeaseTimeToLiveRequest { id: lease.id, keys: false }).await
    };
    let times: Vec<_> =
        stream::iter(leases).map(ask).buffered(CONCURRENT_CALLS).try_collect().await?;
    let rows = times
        .iter()
        .filter(|it| it.granted_ttl > 0)
        .map(|it| vec![lease_id(it.id), format!("{}s", it.granted_ttl), format!("{}s", it.ttl)]);
    Ok(table(&["id", "granted ttl", "remaining"], &Vec::from_iter(rows)))
}

async fn keep_alive(args: &ParsedArgs) -> Result {
    let id = id(args, "lease keep-alive command needs lease ID as argument")?;
    let (client, printer) = connect(args).await?;
    let show = |response: pb::LeaseKeepAliveResponse| {
        printer.print(
            &response,
            format!("lease {} keepalived with TTL({})\n", lease_id(id), response.ttl),
        )
    };
    if args.is_true("once") {
        let stream = client.open(method::KEEP_ALIVE, &pb::LeaseKeepAliveRequest { id }).await;
        let response: pb::LeaseKeepAliveResponse =
            stream.map_err(Failure::bad_connection)?.receive().await?;
        if response.ttl <= 0 {
            return Err(Failure::bad_connection(NOT_FOUND));
        }
        return show(response);
    }
    // etcd's client waits this long for the first renewal.
    let timeout = client
        .config
        .dial_timeout
        .map_or(Duration::from_secs(5), |dial| dial + Duration::from_secs(1));
    let mut renewals = KeepAlive::new(&client, id, timeout);
    loop {
        match renewals.next().await {
            Ok(response) => show(response)?,
            Err(End::Gone) => break,
            Err(End::Unconfirmed(cause)) => {
                return Err(Failure::bad_connection(format!(
                    "lease {} was not renewed in time, and may still be alive: {cause}",
                    lease_id(id)
                )));
            }
        }
    }
    if printer.format == Format::Simple {
        print(format!("lease {} expired or revoked.\n", lease_id(id)))?;
    }
    Err(Failure::error(NOT_FOUND))
}

fn id(args: &ParsedArgs, missing: &str) -> Result<i64> {
    let [id] = exactly(args, missing)?;
    parse_int(&id, 16).map_err(|reason| bad_id("lease ID arg", &reason))
}
