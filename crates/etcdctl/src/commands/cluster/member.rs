//! The commands below `member`, and `move-leader`.

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, quote};
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_client_core::method::ADD_AUTO_PROMOTE;
use etcd_console::arguments::{bad_id, exactly, named, parse_id, peer_urls};
use etcd_console::output::json::hex_members;
use etcd_console::output::{Printer, Report};
use etcd_console::settings::{Settings, connect};
use etcd_console::terminal::print;
use etcd_console::{Command, MAINTENANCE, Result, run};
use etcd_proto::etcdserverpb as pb;
use tonic::Code;

use super::replace::REPLACE;

const NO_ID: &str = "member ID is not provided";

pub(crate) const MEMBER: Command = Command {
    name: "member",
    about: "Membership related commands. Use `etcdctl member --help` to see subcommands",
    description: "Membership related commands",
    group: MAINTENANCE,
    groups: &[Command::EMPTY.group, REPLACE.group],
    subcommands: &[ADD, LIST, PROMOTE, REMOVE, REPLACE, UPDATE],
    ..Command::EMPTY
};

const ADD: Command = Command {
    name: "add",
    synopsis: "add <memberName> [options] [flags]",
    about: "Adds a member into the cluster",
    action: run!(add),
    flags: &[
        Flag::new(
            "auto-promote",
            Kind::Bool,
            "false",
            "the leader promotes the learner once it keeps up",
        ),
        Flag::new("learner", Kind::Bool, "false", "indicates if the new member is raft learner"),
        Flag::new("peer-urls", Kind::Text, "", "comma separated peer URLs for the new member."),
    ],
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists all members in the cluster",
    description: "When --write-out is set to simple, this command prints out comma-separated \
                  member lists for each endpoint.\nThe items in the lists are ID, Status, Name, \
                  Peer Addrs, Client Addrs, Is Learner.",
    action: run!(list),
    flags: &[Flag::new("consistency", Kind::Text, "l", "Linearizable(l) or Serializable(s)")],
    ..Command::EMPTY
};

const PROMOTE: Command = Command {
    name: "promote",
    synopsis: "promote <memberID> [flags]",
    about: "Promotes a non-voting member in the cluster",
    description: "Promotes a non-voting learner member to a voting one in the cluster.\n\
                  A member's name can stand for its ID.",
    action: run!(promote),
    ..Command::EMPTY
};

const REMOVE: Command = Command {
    name: "remove",
    synopsis: "remove <memberID> [flags]",
    about: "Removes a member from the cluster",
    description: "Removes a member from the cluster\nA member's name can stand for its ID.",
    action: run!(remove),
    ..Command::EMPTY
};

const UPDATE: Command = Command {
    name: "update",
    synopsis: "update <memberID> [options] [flags]",
    about: "Updates a member in the cluster",
    description: "Updates a member in the cluster\nA member's name can stand for its ID.",
    action: run!(update),
    flags: &[Flag::new(
        "peer-urls",
        Kind::Text,
        "",
        "comma separated peer URLs for the updated member.",
    )],
    ..Command::EMPTY
};

pub(crate) const MOVE_LEADER: Command = Command {
    name: "move-leader",
    synopsis: "move-leader <transferee-member-id> [flags]",
    about: "Transfers leadership to another etcd cluster member.",
    description: "Transfers leadership to another etcd cluster member.\n\
                  A member's name can stand for its ID.",
    group: MAINTENANCE,
    action: run!(move_leader),
    ..Command::EMPTY
};

async fn add(args: &ParsedArgs) -> Result {
    if args.arguments.len() > 1 {
        let urls = args.arguments.iter().filter(|word| word.to_lowercase().starts_with("http"));
        let hints: String = urls.map(|url| format!(", did you mean --peer-urls={url}")).collect();
        return Err(Failure::bad_arguments(format!("too many arguments{hints}")));
    }
    let [name] = exactly(args, "member name not provided")?;
    let request =
        pb::MemberAddRequest { peer_urls: peer_urls(args)?, is_learner: args.is_true("learner") };
    if args.is_true("auto-promote") && !request.is_learner {
        return Err(Failure::bad_arguments("--auto-promote needs --learner"));
    }
    let (client, printer) = connect(args).await?;
    let response = match args.is_true("auto-promote") {
        true => add_auto_promoted(&client, request).await?,
        false => client.timed().call(request).await?,
    };
    let (header, added) =
        (response.header.unwrap_or_default(), response.member.clone().unwrap_or_default());
    if is_hex_json(printer) {
        return print(hex_members(header, Some(&added), &response.members) + "\n");
    }
    let cluster = response.members.iter().flat_map(|member| {
        let name = if member.id == added.id { &name } else { &member.name };
        member.peer_urls.iter().map(move |url| format!("{name}={url}"))
    });
    let text = format!(
        "Member {:16x} added{} to cluster {:16x}\n\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS={}\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        added.id,
        if added.is_learner { " as learner" } else { "" },
        header.cluster_id,
        quote(&name),
        quote(cluster.collect::<Vec<_>>().join(",")),
        quote(args.text("peer-urls"))
    );
    printer.print(&response, text)
}

async fn add_auto_promoted(
    client: &Client,
    request: pb::MemberAddRequest,
) -> Result<pb::MemberAddResponse> {
    match client.timed().call_method(ADD_AUTO_PROMOTE, request).await {
        Err(Error::Status(Code::Unimplemented, _)) => Err(Failure::error(
            "the endpoint runs etcd, which does not know --auto-promote: \
             upgrade it, or use member promote",
        )),
        response => Ok(response?),
    }
}

async fn remove(args: &ParsedArgs) -> Result {
    let [member] = exactly(args, NO_ID)?;
    let (client, printer, id) = connect_for(args, &member).await?;
    let response = client.call(pb::MemberRemoveRequest { id }).await?;
    print_change(printer, &response, response.header, &response.members, id, "removed from")
}

async fn update(args: &ParsedArgs) -> Result {
    let [member] = exactly(args, NO_ID)?;
    let peer_urls = peer_urls(args)?;
    let (client, printer, id) = connect_for(args, &member).await?;
    let response = client.call(pb::MemberUpdateRequest { id, peer_urls }).await?;
    print_change(printer, &response, response.header, &response.members, id, "updated in")
}

async fn promote(args: &ParsedArgs) -> Result {
    let [member] = exactly(args, NO_ID)?;
    let (client, printer, id) = connect_for(args, &member).await?;
    let response = client.call(pb::MemberPromoteRequest { id }).await?;
    print_change(printer, &response, response.header, &response.members, id, "promoted in")
}

async fn list(args: &ParsedArgs) -> Result {
    let linearizable = match args.text("consistency").as_str() {
        "l" => true,
        "s" => false,
        // etcd's program quotes the default instead of the value.
        _ => return Err(Failure::unsupported("unknown consistency flag \"l\"")),
    };
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(pb::MemberListRequest { linearizable }).await?;
    if is_hex_json(printer) {
        return print(
            hex_members(response.header.unwrap_or_default(), None, &response.members) + "\n",
        );
    }
    let rows = response.members.iter().map(|member| {
        vec![
            format!("{:x}", member.id),
            if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
            member.name.clone(),
            member.peer_urls.join(","),
            member.client_urls.join(","),
            member.is_learner.to_string(),
        ]
    });
    let names = ["id", "status", "name", "peer addrs", "client addrs", "is learner"];
    printer.print_rows(&response, &names, &rows.collect::<Vec<_>>())
}

async fn move_leader(args: &ParsedArgs) -> Result {
    let [target] = exactly(args, "move-leader command needs 1 argument")?;
    let Settings { config, printer, .. } = Settings::read(args).await?;
    for endpoint in &config.endpoints {
        let client = Client::connect(config.only(endpoint)).await?.timed();
        let pb::StatusResponse { header, leader, .. } = client.call(pb::StatusRequest {}).await?;
        if leader == header.unwrap_or_default().member_id {
            let target_id = find_id(&client, &target, Failure::bad_arguments).await?;
            let response = client.call(pb::MoveLeaderRequest { target_id }).await?;
            let text = format!("Leadership transferred from {leader:x} to {target_id:x}\n");
            return printer.print(&response, text);
        }
    }
    Err(Failure::bad_arguments(format!(
        "no leader endpoint given at [{}]",
        config.endpoints.join(" ")
    )))
}

fn print_change(
    printer: Printer,
    response: &dyn Report,
    header: Option<pb::ResponseHeader>,
    members: &[pb::Member],
    id: u64,
    change: &str,
) -> Result {
    let header = header.unwrap_or_default();
    if is_hex_json(printer) {
        return print(hex_members(header, None, members) + "\n");
    }
    printer.print(response, format!("Member {id:16x} {change} cluster {:16x}\n", header.cluster_id))
}

fn is_hex_json(printer: Printer) -> bool {
    printer.is_hex && printer.format == Format::Json
}

/// Connects for a change of one member, and finds its id. The client has the command's deadline.
async fn connect_for(args: &ParsedArgs, member: &str) -> Result<(Client, Printer, u64)> {
    let (client, printer) = connect(args).await?;
    let client = client.timed();
    let id = find_id(&client, member, |reason| bad_id("member ID arg", &reason)).await?;
    Ok((client, printer, id))
}

/// The id of the member that has `word` as its id, or else as its name. Any other id is left for the server to refuse.
async fn find_id(client: &Client, word: &str, no_id: fn(String) -> Failure) -> Result<u64> {
    let id = parse_id(word);
    let members = match client.call(pb::MemberListRequest { linearizable: false }).await {
        Ok(list) => list.members,
        Err(_) if id.is_ok() => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    match named(word, &members)[..] {
        [] => id.map_err(no_id),
        [member] => Ok(member.id),
        _ => Err(Failure::bad_arguments(format!(
            "several members are called {}: give the ID",
            quote(word)
        ))),
    }
}
