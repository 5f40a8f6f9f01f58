//! etcdctl 3.4, 3.7 and this project's print the output that was recorded from etcd's programs.

use super::intended::{as_recorded, without_surplus};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, process, script};
use serde_json::Value;
use std::fs;
use std::path::Path;

/// Columns of `endpoint status` that vary between clusters.
const VARYING_COLUMNS: &[&str] = &[
    "DB SIZE",
    "DB SIZE IN USE",
    "IN USE",
    "PERCENTAGE NOT IN USE",
    "IS LEADER",
    "RAFT TERM",
    "RAFT INDEX",
    "RAFT APPLIED INDEX",
    "TOOK",
];

/// Substrings that identify output with a lease's remaining TTL.
const TTL_MARKERS: &[&str] = &["remaining(", "\"granted-ttl\":", "\"GrantedTTL\" : "];

/// No member crashes here, and a slow sync could change the leader in the middle of a script.
fn three_members() -> ClusterConfig {
    ClusterConfig::namespaces().flag("--unsafe-no-fsync")
}

/// Runs all scripts of a directory against a new cluster, in name order.
fn check(config: &ClusterConfig, etcdctl: &Etcdctl, directory: &str) {
    let cluster = Cluster::start(config);
    wait_for_versions(&cluster);
    run(&cluster, etcdctl, directory, normalise);
}

fn run(cluster: &Cluster, etcdctl: &Etcdctl, directory: &str, normalise: fn(&str) -> String) {
    let is_recording = std::env::var_os("UPDATE_SCRIPTS").is_some();
    let is_ours = etcdctl.program() == Etcdctl::ours().program();
    assert!(!is_recording || !is_ours, "scripts are recorded only from etcd's programs");
    // Always use the same member, because response headers contain its id.
    let etcdctl = connected_to(cluster, etcdctl, &cluster.advertised_urls()[..1]);
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts").join(directory);
    let entries = fs::read_dir(&directory).expect("the scripts are there");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.sort();
    assert!(!files.is_empty(), "no script in {}", directory.display());
    for file in files {
        let run = |call: script::Call<'_>| {
            let output = match call.lines {
                None if is_ours => {
                    etcdctl.run(without_surplus(&etcdctl, &call.arguments), call.input)
                }
                None => etcdctl.run(&call.arguments, call.input),
                Some(lines) => etcdctl.run_until(lines, &call.arguments, call.input),
            };
            if is_ours { as_recorded(&call.arguments, output) } else { output }
        };
        script::check(&file, run, normalise);
    }
}

fn connected_to(cluster: &Cluster, etcdctl: &Etcdctl, urls: &[String]) -> Etcdctl {
    let etcdctl = etcdctl.clone().with_endpoints(urls);
    match &cluster.certificates {
        Some(certificates) => etcdctl.with_certificate(certificates),
        None => etcdctl,
    }
}

/// Waits for the storage version, which a new cluster sets after it agrees on the cluster version.
fn wait_for_versions(cluster: &Cluster) {
    let etcdctl = connected_to(cluster, &Etcdctl::ours(), &cluster.advertised_urls());
    eventually("the storage's version", || {
        let status = etcdctl.succeed(&["endpoint", "status", "-w", "fields"]);
        let ready = status.matches("\"StorageVersion\" : \"3.7.0\"").count();
        (ready == cluster.members.len()).then_some(())
    });
}

/// A configuration with a low bcrypt cost, because every etcdctl command authenticates again.
fn with_users() -> ClusterConfig {
    three_members().flag("--bcrypt-cost=4")
}

mod etcdctl_3_4 {
    use super::*;

    #[test]
    fn prints_the_same_without_tls() {
        check(&three_members(), &Etcdctl::debian(), "etcdctl-3.4");
    }

    #[test]
    fn prints_the_same_with_tls() {
        check(&three_members().client_tls(), &Etcdctl::debian(), "etcdctl-3.4");
    }

    /// The old client sends the whole URL of the endpoint, scheme and all, as HTTP/2's `:authority`.
    #[test]
    fn prints_the_same_status_without_tls() {
        check(&three_members(), &Etcdctl::debian(), "etcdctl-3.4-status");
    }

    #[test]
    fn prints_the_same_status_with_tls() {
        check(&three_members().client_tls(), &Etcdctl::debian(), "etcdctl-3.4-status");
    }

    #[test]
    fn manages_users_and_roles_without_tls() {
        check(&with_users(), &Etcdctl::debian(), "etcdctl-3.4-auth");
    }
}

/// Defines a module that runs the scripts for 3.7 with one program.
macro_rules! scripts_of_3_7 {
    ($module:ident, $program:expr) => {
        mod $module {
            use super::*;

            #[test]
            fn prints_the_same_without_tls() {
                check(&three_members(), &$program, "etcdctl-3.7");
            }

            #[test]
            fn prints_the_same_with_tls() {
                check(&three_members().client_tls(), &$program, "etcdctl-3.7");
            }

            #[test]
            fn streams_a_range() {
                check(&three_members(), &$program, "etcdctl-3.7-stream");
            }

            #[test]
            fn manages_users_and_roles_without_tls() {
                check(&with_users(), &$program, "etcdctl-3.7-auth");
            }

            #[test]
            fn validates_a_downgrade() {
                check(&three_members(), &$program, "etcdctl-3.7-downgrade");
            }

            #[test]
            fn grants_inspects_and_revokes_leases() {
                // The least TTL follows from the election timeout.
                check(&three_members().default_timeouts(), &$program, "etcdctl-3.7-leases");
            }

            #[test]
            fn locks_and_elects() {
                check(&three_members(), &$program, "etcdctl-3.7-locks");
            }

            #[test]
            fn adds_gets_and_deletes_users() {
                check(&with_users(), &$program, "etcdctl-3.7-users");
            }

            #[test]
            fn grants_and_revokes_permissions() {
                check(&with_users(), &$program, "etcdctl-3.7-roles");
            }

            #[test]
            fn is_authorized_as_anonymous_user_and_root() {
                check(&with_users(), &$program, "etcdctl-3.7-access");
            }

            #[test]
            fn lists_and_disarms_alarms() {
                // Even an empty database exceeds this quota.
                let config = three_members().flag("--quota-backend-bytes=1");
                check(&config, &$program, "etcdctl-3.7-alarms");
            }

            #[test]
            fn a_certificate_names_the_user() {
                check(&with_users().client_tls(), &$program, "etcdctl-3.7-certificate");
            }

            #[test]
            fn adds_moves_promotes_and_removes_members() {
                check_members(&$program);
            }
        }
    };
}

scripts_of_3_7!(etcdctl_3_7, Etcdctl::newest());
scripts_of_3_7!(ours, Etcdctl::ours());
scripts_of_3_7!(ours_on_a_terminal, Etcdctl::ours().on_terminal());

fn check_members(program: &Etcdctl) {
    let cluster = Cluster::start(&three_members());
    wait_for_versions(&cluster);
    // A cluster accepts new members only after its members have been connected for a while.
    let etcdctl = connected_to(&cluster, program, &cluster.advertised_urls()[..1]);
    eventually("a cluster that accepts new members", || {
        let arguments =
            ["member", "add", "probe", "--peer-urls=http://10.0.52.90:2380", "-w", "json"];
        let output = etcdctl.run(&arguments, "");
        let response: Value = serde_json::from_slice(&output.stdout).ok()?;
        let id = response["member"]["ID"].as_u64().expect("the id of the new member");
        etcdctl.succeed(&["member", "remove", &format!("{id:x}")]);
        Some(())
    });
    run(&cluster, program, "etcdctl-3.7-members", normalise_members);
}

/// Like `normalise`, but also sorts member lists: they are ordered by id, and ids vary.
fn normalise_members(response: &str) -> String {
    let response = normalise(response);
    let mut lines: Vec<String> = response.lines().map(sort_members).collect();
    let after_id = |line: &String| line.split_once(", ").map(|(_, rest)| rest.to_owned());
    let is_listed = |line: &String| line.contains(", started, ") || line.contains(", unstarted, ");
    if lines.iter().all(is_listed) {
        lines.sort_by_key(after_id);
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Sorts the members listed in a line into an order that does not depend on their ids.
fn sort_members(line: &str) -> String {
    // etcdctl prints each leading zero of an id as a space.
    let mut line = line.to_owned();
    for zeros in 1..16 {
        line = line.replace(&format!("Member {}$", " ".repeat(zeros)), "Member $");
    }
    let sorted = |list: &str, between: &str, from: char| {
        let mut members: Vec<&str> = list.split(between).collect();
        members.sort_by_key(|member| member.split_once(from).map(|(_, rest)| rest));
        members.join(between)
    };
    if let Some(list) = line.strip_prefix("ETCD_INITIAL_CLUSTER=\"") {
        let list = list.trim_end_matches('"');
        return format!("ETCD_INITIAL_CLUSTER=\"{}\"", sorted(list, ",", '/'));
    }
    match line.split_once("\"members\":[{") {
        Some((before, list)) => {
            let list = list.trim_end_matches("}]}");
            format!("{before}\"members\":[{{{}}}]}}", sorted(list, "},{", ','))
        }
        None => line,
    }
}

/// Masks the output that varies between clusters: URL schemes, times, sizes and terms.
fn normalise(response: &str) -> String {
    // The number of spaces before an alarm varies between etcd builds.
    let response = response.replace("https://", "http://").replace("  alarm:", " alarm:");
    let mut lines: Vec<String> = response.lines().map(normalise_line).collect();
    if TTL_MARKERS.iter().any(|marker| response.contains(marker)) {
        lines = lines.iter().map(|line| mask_time_to_live(line)).collect();
        if !process::server_is_ours() {
            sort_attached_keys(&mut lines);
        }
    }
    mask_columns(&mut lines);
    // Only the leader can list leases in order of expiry.
    if let Some((first, leases)) = lines.split_first_mut()
        && first.starts_with("found ")
    {
        leases.sort();
    }
    // etcdctl lists members in the order in which they respond.
    let is_health_line = |line: &&mut String| {
        [" is healthy", " is unhealthy"].iter().any(|marker| line.contains(marker))
    };
    let listed = lines.iter_mut().take_while(is_health_line).count();
    lines[..listed].sort();
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn normalise_line(line: &str) -> String {
    let mut line = mask_status(line);
    for (before, after) in [
        ("took = ", ""),
        (". took ", ""),
        ("\"took\":", "}"),
        ("\"raft_term\":", "}"),
        ("\"RaftTerm\" : ", ""),
    ] {
        line = mask(&line, before, after);
    }
    line
}

/// Sorts the keys of a lease, which etcd lists in random order.
fn sort_attached_keys(lines: &mut [String]) {
    let first = lines.iter().take_while(|line| !line.starts_with("\"Key\" : ")).count();
    lines[first..].sort();
    for line in lines {
        let Some((before, rest)) = line.split_once('[') else { continue };
        let Some((list, after)) = rest.rsplit_once(']') else { continue };
        let separator = if line.starts_with('{') { "," } else { " " };
        let mut keys: Vec<&str> = list.split(separator).collect();
        keys.sort_unstable();
        *line = format!("{before}[{}]{after}", keys.join(separator));
    }
}

/// Masks a lease's remaining TTL, except for -1, which means that the lease does not exist.
fn mask_time_to_live(line: &str) -> String {
    let original = line.to_owned();
    [("remaining(", ")"), ("\"ttl\":", "}"), ("\"TTL\" : ", "")].iter().fold(
        original,
        |line, (before, after)| match line.contains(&format!("{before}-")) {
            true => line,
            false => mask(&line, before, after),
        },
    )
}

/// Masks sizes, leadership, and the Raft term and indexes in a line of `endpoint status`.
fn mask_status(line: &str) -> String {
    let mut cells: Vec<&str> = line.split(", ").collect();
    let varying: &[usize] = match cells.len() {
        10 => &[3, 4, 6, 7, 8],
        16 => &[4, 5, 6, 8, 10, 11, 12],
        _ => &[],
    };
    for &at in varying {
        cells[at] = "*";
    }
    cells.join(", ")
}

/// Replaces the text between `before` and the next comma or `after` with `*`.
fn mask(line: &str, before: &str, after: &str) -> String {
    let Some(at) = line.find(before) else { return line.to_owned() };
    let (head, rest) = line.split_at(at + before.len());
    let comma = rest.find(',').unwrap_or(rest.len());
    let end =
        if after.is_empty() { comma } else { rest.find(after).map_or(comma, |e| e.min(comma)) };
    format!("{head}*{}", &rest[end..])
}

/// Masks the varying cells of a table, and strips the padding from every cell.
fn mask_columns(lines: &mut [String]) {
    let mut headers: Vec<String> = Vec::new();
    for line in lines {
        let vertical = if line.starts_with('│') { '│' } else { '|' };
        if line.starts_with(['+', '├', '┌', '└']) {
            "+".clone_into(line);
        } else if let Some(row) = line.strip_prefix(vertical) {
            let cells = row.trim_end_matches(vertical).split(vertical);
            let cells: Vec<String> = cells.map(|cell| cell.trim().to_owned()).collect();
            if headers.is_empty() {
                headers.clone_from(&cells);
            }
            let shown = cells.iter().zip(&headers).map(|(cell, head)| {
                let varies = VARYING_COLUMNS.contains(&head.as_str()) && cell != head;
                if varies { "*" } else { cell }
            });
            *line = format!("| {} |", shown.collect::<Vec<_>>().join(" | "));
        }
    }
}
