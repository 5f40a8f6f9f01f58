//! The command `clients`: who is connected to each member, and what each client does.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::slice;

use etcd_cli::{
    Failure, Flag, Format, Kind, ParsedArgs, print_error, printable, printable_json, size, table,
    time,
};
use etcd_client_core::Client;
use etcd_client_core::member_urls::without_shared;
use etcd_console::arguments::exactly;
use etcd_console::output::{lines, word};
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{Command, MAINTENANCE, Result, run};
use etcd_proto::clientspb::{self, Certificate, ClientListRequest, ClientListResponse};
use etcd_proto::etcdserverpb::{Member, MemberListRequest};
use futures_util::future::{join_all, select_ok};
use serde_json::{Value, json};

const COLUMNS: [&str; 8] =
    ["address", "user", "issuer", "expiry", "requests", "bytes", "watchers", "leases"];
const NONE: &str = "-";

/// The command is hidden so that each abbreviation of etcd's commands keeps its meaning.
pub(crate) const CLIENTS: Command = Command {
    name: "clients",
    synopsis: "clients [flags]",
    about: "Shows who is connected to each member, and what each client does",
    description: "Shows who is connected to each member, and what each client does. It needs the role root.\n\
                  Exits with 1 if a member does not answer.",
    is_hidden: true,
    group: MAINTENANCE,
    action: run!(clients),
    flags: &[Flag::new(
        "connections",
        Kind::Bool,
        "false",
        "show each open connection, instead of a sum for each host and user",
    )],
    ..Command::EMPTY
};

async fn clients(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "clients command accepts no arguments")?;
    let (client, printer) = connect(args).await?;
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        return Err(Failure::unsupported("clients prints only tables or JSON"));
    }
    let listed = client.timed().call(MemberListRequest { linearizable: false }).await?;
    let mut members = without_shared(listed.members);
    // A gRPC proxy lists itself, without an id.
    if members.iter().any(|member| member.id == 0) {
        return Err(Failure::error("an endpoint is a gRPC proxy: name the members in --endpoints"));
    }
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let mut lists = join_all(members.iter().map(|member| ask(&client, member, &members))).await;
    if !args.is_true("connections") {
        for list in lists.iter_mut().flatten() {
            list.clients = by_host(std::mem::take(&mut list.clients));
        }
    }
    let answers = || members.iter().map(name).zip(&lists);
    if printer.format == Format::Json {
        let members = answers().map(|(name, list)| member_json(&name, list));
        print(printable_json(&json!({"members": Value::from_iter(members)}).to_string()) + "\n")?;
    }
    for (name, list) in answers() {
        match list {
            Ok(_) if printer.format == Format::Json => {}
            Ok(list) => print(format!("{}:\n{}", printable(&name), render(list)))?,
            Err(failure) => {
                print_error(
                    &(printable(&format!("no list from {name}: {}", failure.message)) + "\n"),
                );
            }
        }
    }
    if lists.iter().all(Result::is_ok) { Ok(()) } else { Err(Failure::silent(1)) }
}

/// Asks a member at its URLs, and else at the endpoints that no member advertises, as those of a port-forward.
async fn ask(client: &Client, member: &Member, all: &[Member]) -> Result<ClientListResponse> {
    let at = async |urls: &[String]| {
        let list = match client.at(urls)?.timed().call(ClientListRequest::default()).await {
            Err(error) if error.is_unknown_method() => {
                return Err(Failure::error("it runs etcd, or an earlier release of etcd-rust"));
            }
            list => list?,
        };
        match list.header.unwrap_or_default().member_id {
            id if id == member.id => Ok(list),
            other => Err(Failure::error(format!("member {other:x} answers at its URL"))),
        }
    };
    let failure = match at(&member.client_urls).await {
        Ok(list) => return Ok(list),
        Err(failure) => failure,
    };
    let is_advertised = |url: &String| all.iter().any(|it| it.client_urls.contains(url));
    let others = client.config.endpoints.iter().filter(|url| !is_advertised(url));
    let others = Vec::from_iter(others.map(|url| Box::pin(at(slice::from_ref(url)))));
    if others.is_empty() {
        return Err(failure);
    }
    select_ok(others).await.map(|(list, _)| list).map_err(|_| failure)
}

/// Sums the open connections of each host and user. Those with different certificates stay apart.
fn by_host(clients: Vec<clientspb::Client>) -> Vec<clientspb::Client> {
    let mut sums = Vec::<clientspb::Client>::new();
    let mut places = HashMap::new();
    for mut client in clients {
        if let Ok(address) = client.address.parse::<SocketAddr>() {
            client.address = address.ip().to_string();
        }
        let group = (
            client.address.clone(),
            client.user.clone(),
            client.certificate.clone(),
            client.closed,
        );
        let place = *places.entry(group).or_insert(sums.len());
        let Some(sum) = sums.get_mut(place) else {
            sums.push(client);
            continue;
        };
        sum.connections += client.connections;
        sum.requests += client.requests;
        sum.received_bytes += client.received_bytes;
        sum.sent_bytes += client.sent_bytes;
        sum.watchers += client.watchers;
        sum.granted_leases += client.granted_leases;
    }
    let is_accepted =
        |it: &clientspb::Client| it.certificate.as_ref().is_none_or(|it| it.refusal.is_empty());
    sums.sort_by_key(|it| (is_accepted(it), Reverse(it.requests)));
    sums
}

fn name(member: &Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() }
}

fn render(list: &ClientListResponse) -> String {
    let refusals = list.clients.iter().filter_map(|client| {
        let refusal = &client.certificate.as_ref().filter(|it| !it.refusal.is_empty())?.refusal;
        Some(printable(&format!("{} would be refused now: {refusal}", address(client))))
    });
    let omitted =
        (list.omitted > 0).then(|| format!("{} less busy clients are left out", list.omitted));
    table(&COLUMNS, &Vec::from_iter(list.clients.iter().map(row))) + &lines(refusals.chain(omitted))
}

fn row(client: &clientspb::Client) -> Vec<String> {
    let name = |name: &str| if name.is_empty() { NONE.to_owned() } else { word(name) };
    let certificate = client.certificate.as_ref();
    let day = |it: &Certificate| expiry(it).chars().take("2000-01-01".len()).collect();
    vec![
        address(client),
        name(&client.user),
        name(certificate.map_or("", |it| &it.issuer)),
        certificate.map_or_else(|| NONE.to_owned(), day),
        client.requests.to_string(),
        size(client.received_bytes + client.sent_bytes),
        client.watchers.to_string(),
        client.granted_leases.to_string(),
    ]
}

fn address(client: &clientspb::Client) -> String {
    let address = if client.address.is_empty() { "local" } else { &client.address };
    match client.closed {
        true => format!("{address} ({} closed)", client.connections),
        false if client.connections > 1 => format!("{address} ({} open)", client.connections),
        false => address.to_owned(),
    }
}

fn expiry(certificate: &Certificate) -> String {
    time::format(certificate.expiry_seconds.saturating_mul(1_000_000))
}

fn member_json(name: &str, list: &Result<ClientListResponse>) -> Value {
    match list {
        Ok(list) => {
            let clients = Value::from_iter(list.clients.iter().map(client_json));
            json!({"name": name, "clients": clients, "omitted": list.omitted})
        }
        Err(failure) => json!({"name": name, "error": failure.message}),
    }
}

fn client_json(client: &clientspb::Client) -> Value {
    let certificate = client.certificate.as_ref().map(|it| {
        json!({
            "common_name": it.common_name,
            "issuer": it.issuer,
            "expiry": expiry(it),
            "refusal": Some(&it.refusal).filter(|it| !it.is_empty()),
        })
    });
    json!({
        "address": client.address,
        "user": client.user,
        "certificate": certificate,
        "closed": client.closed,
        "connections": client.connections,
        "requests": client.requests,
        "received_bytes": client.received_bytes,
        "sent_bytes": client.sent_bytes,
        "watchers": client.watchers,
        "granted_leases": client.granted_leases,
    })
}
