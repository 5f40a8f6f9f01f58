//! Runs the scripts in `testdata` against the state machine of member 1. `UPDATE_EXPECT=1` records their output.
//!
//! A block has commands, `----`, and the actions that they cause, each with its time in milliseconds. Heartbeats, pings,
//! comparisons of links and syncs of the vote are left out. The election timeout is 1000 and the heartbeat interval 100, and a random timeout
//! lies in the middle of its range. Each command but `run` and `pause` takes no time.
//!
//! | command | effect |
//! |---|---|
//! | `start SETTINGS` | starts anew at time 0, as one of three voters |
//! | `set SETTINGS` | changes the view or the surroundings: see [`Script::set`] |
//! | `run TIME`, `pause TIME` | lets time pass; during a pause the member does nothing and gets nothing |
//! | `request ID [transfer, failed, failed-outranked]` | another member asks for a vote |
//! | `transfer ID`, `step-down ID` | a caller asks for a transfer |
//! | `status` | prints the leader, the time without a quorum, and whether the apply is stalled |

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use super::*;

const TIMING: Timing = Timing {
    heartbeat_interval: Duration::from_millis(100),
    election_timeout: Duration::from_secs(1),
    pre_vote: true,
};

#[test]
fn the_scripts_give_their_recorded_output() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testdata");
    let files: Vec<_> = directory.read_dir().unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!files.is_empty());
    for file in files {
        let mut script = Script::new();
        let text = std::fs::read_to_string(&file).unwrap();
        let blocks: Vec<_> = text.trim_end().split("\n\n").map(|it| script.block(it)).collect();
        expect_test::expect_file![file].assert_eq(&blocks.join("\n"));
    }
}

/// Member 1 and its surroundings.
struct Script {
    start: Instant,
    now: Instant,
    machine: Leadership,
    view: View,
    /// The leader's next heartbeat.
    heartbeat_at: Option<Instant>,
    ping: Ping,
    is_writing_vote: bool,
    is_sync_pending: bool,
    /// The followers that respond to heartbeats, with their applied indexes.
    responding: BTreeMap<u64, u64>,
    /// The followers that have more links than member 1.
    more_links: BTreeSet<u64>,
    round_trip: Duration,
    /// Each line with its first and last time, and how often it came in a row.
    output: Vec<(String, u128, u128, u32)>,
}

impl Script {
    fn new() -> Script {
        let start = Instant::now();
        let mut script = Script {
            start,
            now: start,
            machine: Leadership::new(TIMING, start),
            view: View { id: 1, may_campaign: true, priority: 1, jitter: 0.5, ..View::default() },
            heartbeat_at: None,
            ping: Ping::Answered,
            is_writing_vote: false,
            is_sync_pending: false,
            responding: BTreeMap::new(),
            more_links: BTreeSet::new(),
            round_trip: Duration::ZERO,
            output: Vec::new(),
        };
        for setting in ["voters=3", "log=1"] {
            script.set(setting);
        }
        script
    }

    /// Returns the block with its actual output.
    fn block(&mut self, block: &str) -> String {
        let Some((commands, _)) = block.split_once("----") else { return format!("{block}\n") };
        for line in commands.lines().filter(|line| !line.starts_with('#')) {
            self.command(&line.split(' ').collect::<Vec<_>>());
        }
        let lines = self.output.drain(..).map(|(line, first, last, count)| match count {
            1 => format!("{first} {line}\n"),
            _ => format!("{first} {line}, {count} times until {last}\n"),
        });
        format!("{commands}----\n{}", lines.collect::<String>())
    }

    fn command(&mut self, words: &[&str]) {
        let number = || words[1].parse::<u64>().unwrap();
        match words[0] {
            "start" | "set" => {
                if words[0] == "start" {
                    *self = Script { output: std::mem::take(&mut self.output), ..Script::new() };
                }
                words[1..].iter().for_each(|setting| self.set(setting));
                self.step(if words[0] == "start" { Event::Started } else { Event::Tick });
            }
            "run" => self.run(self.now + Duration::from_millis(number())),
            "pause" => {
                self.now += Duration::from_millis(number());
                self.step(Event::Tick);
            }
            "request" => {
                let candidacy = match words.get(2).copied() {
                    None => Candidacy::Timeout,
                    Some("transfer") => Candidacy::Transfer,
                    Some(word) => Candidacy::LeaderFailed { outranks: word == "failed" },
                };
                let refuses = self.machine.refuses(self.now, number(), candidacy);
                self.print(format!("{} {}", if refuses { "refuses" } else { "allows" }, number()));
            }
            "transfer" => {
                self.step(Event::Transfer { target: number(), fallback: Fallback::Campaign })
            }
            "step-down" => {
                self.step(Event::Transfer {
                    target: number(),
                    fallback: Fallback::TransferToAnother,
                });
            }
            "status" => {
                let silence = self.machine.time_without_quorum(self.now, self.view.vote.term);
                let (leader, is_stalled) = (self.machine.leader(), self.machine.is_apply_stalled());
                self.print(format!("leader={leader:?} silence={silence:?} stalled={is_stalled}"));
            }
            word => panic!("unknown command {word}"),
        }
    }

    /// A vote is `TERM:CANDIDATE`. A setting of another member begins with its id, as in `2.priority=5`.
    fn set(&mut self, setting: &str) {
        let (name, value) = setting.split_once('=').unwrap();
        let (number, is_on) = (|| value.parse::<u64>().unwrap(), value == "yes");
        if let Some((id, name)) = name.split_once('.') {
            return self.set_peer(id.parse().unwrap(), name, value);
        }
        let view = &mut self.view;
        match name {
            "voters" => {
                view.voters = (1..=number()).collect();
                view.peers = (2..=number()).map(|id| (id, connected_peer(self.start))).collect();
                self.responding = (2..=number()).map(|id| (id, 1)).collect();
            }
            "vote" | "leader" => {
                let (term, candidate) = value.split_once(':').unwrap();
                let (term, candidate) = (term.parse().unwrap(), candidate.parse().unwrap());
                view.vote = Vote { term, candidate, has_won: name == "leader" };
                view.leader = view.vote.has_won.then_some(candidate);
                view.leads = view.leader == Some(view.id);
                self.heartbeat_at = (view.vote.has_won && !view.leads).then_some(self.now);
            }
            "heartbeats" => self.heartbeat_at = is_on.then_some(self.now),
            "ping" => {
                let results = [Ping::Answered, Ping::Refused, Ping::Failed];
                self.ping = results.into_iter().find(|it| format!("{it:?}") == value).unwrap();
                let is_reachable = self.ping == Ping::Answered;
                view.peers.values_mut().for_each(|peer| peer.is_reachable = is_reachable);
            }
            "writing-vote" => self.is_writing_vote = is_on,
            "round-trip" => self.round_trip = Duration::from_millis(number()),
            "pre-vote" => self.machine.timing.pre_vote = is_on,
            "longer-log" => self.machine.saw_longer_log(),
            "pre-voted-for" => self.machine.granted_pre_vote(number()),
            "difference" => view.has_difference = is_on,
            "learner" => view.is_learner = is_on,
            "may-campaign" => view.may_campaign = is_on,
            "joining" => view.is_joining = is_on,
            "behind" => view.is_behind = is_on,
            "awaits-vote" => view.awaits_vote = is_on,
            "priority" => view.priority = number() as u32,
            // All members have synced and applied the log up to here.
            "log" => {
                [view.last_index, view.synced, view.committed, view.applied] = [number(); 4];
                view.peers.values_mut().for_each(|peer| peer.matched = number());
                self.responding.values_mut().for_each(|applied| *applied = number());
            }
            "synced" => view.synced = number(),
            "applied" => view.applied = number(),
            _ => panic!("unknown setting {name}"),
        }
    }

    fn set_peer(&mut self, id: u64, name: &str, value: &str) {
        let peer = self.view.peers.get_mut(&id).unwrap();
        match (name, value) {
            ("responds", "no") => drop(self.responding.remove(&id)),
            ("responds", _) => drop(self.responding.insert(id, peer.matched)),
            ("applied", _) => drop(self.responding.insert(id, value.parse().unwrap())),
            ("matched", _) => peer.matched = value.parse().unwrap(),
            ("priority", _) => peer.priority = value.parse().unwrap(),
            ("links", "more") => drop(self.more_links.insert(id)),
            ("links", _) => drop(self.more_links.remove(&id)),
            ("space", _) => peer.has_disk_space = value == "yes",
            ("connected", _) => peer.connected_since = (value == "yes").then_some(self.now),
            _ => panic!("unknown setting {name}"),
        }
    }

    fn run(&mut self, end: Instant) {
        for _ in 0..1_000_000 {
            let next = self
                .machine
                .next_step()
                .min(self.heartbeat_at.unwrap_or(end + TIMING.election_timeout));
            self.now = next.clamp(self.now, end);
            if next > end {
                return;
            }
            self.step(Event::Tick);
        }
        panic!("the state machine never rests");
    }

    fn step(&mut self, event: Event) {
        if self.heartbeat_at.is_some_and(|at| at <= self.now) {
            self.heartbeat_at = Some(self.now + TIMING.heartbeat_interval);
            self.machine.heard(self.now, self.view.vote.candidate, self.view.vote.term);
        }
        for action in self.machine.step(self.now, self.view.clone(), event) {
            match action {
                Action::PingPeers if self.ping == Ping::Answered => self.step(Event::PeersAnswered),
                Action::PingPeers => {}
                Action::SyncVote => self.is_sync_pending = true,
                Action::PingLeader(leader) => {
                    self.step(Event::Pinged { leader, result: self.ping });
                }
                Action::CompareLinks(follower) => {
                    let has_more = self.more_links.contains(&follower);
                    self.step(Event::LinksCompared { follower, has_more });
                }
                Action::Heartbeat => self.respond(),
                action => self.print(format!("{action:?}")),
            }
        }
        if !self.is_writing_vote && std::mem::take(&mut self.is_sync_pending) {
            self.step(Event::VoteSynced(self.view.vote));
        }
    }

    fn respond(&mut self) {
        let (term, sent) = (self.view.vote.term, self.now - self.round_trip);
        for (follower, applied) in self.responding.clone() {
            let kind = ResponseKind::Heartbeat { applied };
            self.machine.responded(self.now, Response { follower, term, sent, kind });
        }
        self.step(Event::Tick);
    }

    fn print(&mut self, line: String) {
        let at = (self.now - self.start).as_millis();
        match self.output.last_mut() {
            Some((last, _, until, count)) if *last == line => (*until, *count) = (at, *count + 1),
            _ => self.output.push((line, at, at, 1)),
        }
    }
}

fn connected_peer(since: Instant) -> Peer {
    let connected_since = Some(since);
    Peer { matched: 0, priority: 1, has_disk_space: true, connected_since, is_reachable: true }
}
