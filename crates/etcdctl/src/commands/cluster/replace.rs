//! The command `member replace`. It keeps no state: each step follows from the current members.

mod plan;

use std::time::Duration;

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, print_error, printable, quote};
use etcd_client_core::Client;
use etcd_client_core::config::Config;
use etcd_client_core::error::Error;
use etcd_client_core::member_urls::without_shared;
use etcd_console::arguments::{exactly, peer_urls};
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{Command, Result, run};
use etcd_proto::etcdserverpb as pb;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use self::plan::{Plan, Step};

/// The pause between two steps, and the time by which a learner may lag.
const INTERVAL: Duration = Duration::from_millis(500);
/// The learner must have kept up in this many consecutive checks.
const STABLE_CHECKS: u32 = 3;
/// Refusals that end by themselves, or show that an earlier attempt has succeeded.
const PASSING_ERRORS: [&str; 5] = [
    "can only promote a learner member which is in sync with leader",
    "can only promote a learner member",
    "member not found",
    "member ID already exist",
    "Peer URLs already exists",
];
const OTHER_SETTINGS: &str = "Copy its other settings from a member. With a continuous backup, these are also \
    the --backup-* flags, the key file and the bucket's variables\n";
const LIST: pb::MemberListRequest = pb::MemberListRequest { linearizable: true };

/// The command is hidden so that `re` still stands for `remove`.
pub(super) const REPLACE: Command = Command {
    name: "replace",
    synopsis: "replace <oldNameOrID> <newName> --peer-urls <URLs> [flags]",
    about: "Replaces a voter by a new member",
    description: "Replaces a voter by a new member. Prints the settings with which to start that, and waits for it.\n\
                  A dead voter is removed first, a live one last. After an interruption, run it again.",
    group: "Procedures:",
    is_hidden: true,
    action: run!(replace),
    flags: &[
        Flag::new("peer-urls", Kind::Text, "", "comma separated peer URLs for the new member."),
        Flag::new("timeout", Kind::Duration, "1h0m0s", "give up after this time; 0 for never"),
    ],
    ..Command::EMPTY
};

async fn replace(args: &ParsedArgs) -> Result {
    let [old, name] =
        exactly(args, "member replace needs the old member's name or ID, and the new one's name")?;
    let mut plan = Plan::new(name, &peer_urls(args)?)?;
    let (client, printer) = connect(args).await?;
    if printer.format != Format::Simple {
        return Err(Failure::unsupported("member replace prints only the simple format"));
    }
    let list = client.timed().call(LIST).await?;
    plan.find_old(&old, &list.members).map_err(Failure::error)?;
    if plan.old.is_none() {
        print_error(&format!("{} is not a member, so it is taken as removed\n", quote(&old)));
    }
    let cluster = list.header.unwrap_or_default().cluster_id;
    let mut replacement =
        Replacement { client, cluster, plan, settings: String::new(), kept_up: 0 };
    let (start, mut shown) = (Instant::now(), String::new());
    while let Some(progress) = replacement.step().await? {
        if progress != shown {
            print_error(&format!("{}\n", printable(&progress)));
            shown = progress;
        }
        if args.time_limit("timeout").is_some_and(|limit| start.elapsed() > limit) {
            return Err(Failure::error("timed out; run the same command again to go on"));
        }
        sleep(INTERVAL).await;
    }
    print_error("Done. Stop the old member's service, and update the endpoints of clients\n");
    Ok(())
}

struct Replacement {
    client: Client,
    cluster: u64,
    plan: Plan,
    /// As they were last printed.
    settings: String,
    /// The checks in a row that the learner has passed.
    kept_up: u32,
}

impl Replacement {
    /// Tries the next step, and returns a line about it. `None` at the end.
    async fn step(&mut self) -> Result<Option<String>> {
        let members = match self.client.timed().call(LIST).await {
            Ok(list) => without_shared(list.members),
            Err(error) => return waiting(error).map(Some),
        };
        let voters: Vec<_> = members.iter().filter(|member| !member.is_learner).collect();
        let serves = join_all(voters.iter().map(|member| self.serves(member))).await;
        let live: Vec<_> = voters
            .into_iter()
            .zip(serves)
            .filter_map(|(it, serves)| serves.then_some(it))
            .collect();
        let ids: Vec<_> = live.iter().map(|member| member.id).collect();
        let step = self.plan.next(&members, &ids).map_err(Failure::error)?;
        let progress = match step {
            Step::Done => return Ok(None),
            Step::Wait(reason) => Ok(format!("Waiting: {reason}")),
            Step::Add => {
                let add =
                    pb::MemberAddRequest { peer_urls: self.plan.urls.clone(), is_learner: true };
                match self.client.timed().call(add).await {
                    Err(error) if error.is("too many learner members in cluster") => {
                        return Err(too_many_learners(&error, &members));
                    }
                    added => added.map(|_| "Added the new member as a learner".to_owned()),
                }
            }
            Step::Promote(new) => {
                let settings = self.plan.settings(&members);
                if settings != self.settings {
                    print(&settings)?;
                    print_error(OTHER_SETTINGS);
                    self.settings = settings;
                }
                self.promote(new, &live).await
            }
            Step::Remove(id) => {
                // The old member may be the only endpoint.
                let others = live.iter().filter(|member| member.id != id);
                let endpoints = others.flat_map(|member| member.client_urls.clone()).collect();
                self.client =
                    Client::connect(Config { endpoints, ..Config::clone(&self.client.config) })
                        .await?;
                let state = if ids.contains(&id) { "" } else { ", which does not serve" };
                let removed = self.client.timed().call(pb::MemberRemoveRequest { id }).await;
                removed.map(|_| format!("Removed the old member {id:x}{state}"))
            }
        };
        progress.or_else(waiting).map(Some)
    }

    /// Whether a voter serves a linearizable read within the command timeout.
    async fn serves(&self, member: &pb::Member) -> bool {
        let Ok(client) = self.client.at(&member.client_urls) else { return false };
        let header = client.timed().call(LIST).await.ok().and_then(|list| list.header);
        header.is_some_and(|it| (it.cluster_id, it.member_id) == (self.cluster, member.id))
    }

    /// Promotes the learner once it keeps up. The leader's own check requires only 90 % of the log,
    /// so in an old cluster it accepts a learner that is days behind.
    async fn promote(&mut self, new: &pb::Member, live: &[&pb::Member]) -> Result<String, Error> {
        let kept_up = std::mem::take(&mut self.kept_up);
        let Ok(learner) = self.client.at(&new.client_urls) else {
            return Ok(
                "Waiting for the new member: start it with these settings, and without data"
                    .to_owned(),
            );
        };
        let pb::StatusResponse { raft_index: committed, leader, .. } =
            self.client.timed().call(pb::StatusRequest {}).await?;
        sleep(INTERVAL).await;
        let applied = match learner.timed().call(pb::StatusRequest {}).await {
            Ok(status) if status.header.is_some_and(|it| it.member_id == new.id) => {
                status.raft_applied_index
            }
            Ok(_) => {
                return Ok(
                    "Waiting: another member answers at the new one's client URLs".to_owned()
                );
            }
            Err(error) => return Ok(format!("Waiting for the new member to serve: {error}")),
        };
        if applied < committed {
            return Ok(format!("The new member has applied {applied} of {committed} entries"));
        }
        self.kept_up = kept_up + 1;
        if self.kept_up < STABLE_CHECKS {
            return Ok("The new member has caught up".to_owned());
        }
        // A follower forwards only a token, so the leader would refuse a user who is known by a certificate.
        let leader = live.iter().find(|member| member.id == leader);
        let leader = leader.and_then(|member| self.client.at(&member.client_urls).ok());
        leader
            .as_ref()
            .unwrap_or(&self.client)
            .timed()
            .call(pb::MemberPromoteRequest { id: new.id })
            .await?;
        Ok(format!("Promoted the new member {:x}", new.id))
    }
}

/// An earlier run with other peer URLs leaves a learner that never starts.
fn too_many_learners(error: &Error, members: &[pb::Member]) -> Failure {
    let mut text = format!("{error}: raise --max-learners or remove a learner, and run this again");
    for pb::Member { id, name, peer_urls, .. } in members.iter().filter(|it| it.is_learner) {
        let urls = printable(&peer_urls.join(","));
        text += &match name.is_empty() {
            true => format!("\n  {id:x} at {urls} has never started: etcdctl member remove {id:x}"),
            false => format!("\n  {id:x} at {urls} has run as {}", quote(name)),
        };
    }
    Failure::error(text)
}

/// The line for an error that may pass.
fn waiting(error: Error) -> Result<String> {
    if error.is("unhealthy cluster") {
        Ok("Waiting: too few voters have been connected for five seconds".to_owned())
    } else if error.is_unavailable()
        || error == Error::DeadlineExceeded
        || PASSING_ERRORS.iter().any(|text| error.is(text))
    {
        Ok(format!("Waiting: {error}"))
    } else {
        Err(error.into())
    }
}
