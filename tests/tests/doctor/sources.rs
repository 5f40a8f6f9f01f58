//! After the loss of a quorum, the advice leads to the copy with the most writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use etcd_tests::backup::Archive;
use etcd_tests::data_directory::{corrupt_file, restore, wipe};
use etcd_tests::operator::{assert_fails, command, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rng, rounds, usual_or_full};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Member, Scrape, Signal, ports};
use rand::RngExt as _;
use serde_json::Value;

/// A copy reaches one of so many states. State `n` has `n + 1` keys.
const STATES: usize = 4;
/// The names of the copies in the cluster's home. Two of the four members survive, and one is damaged.
const COPIES: [&str; 5] = ["m1.etcd", "m2.etcd", "m3.etcd", "archive", "snapshot"];
const DAMAGED: usize = 2;

struct Site {
    cluster: Cluster,
    archive: Archive,
}

impl Site {
    fn start(members: usize) -> Site {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(members).default_timeouts());
        let archive = Archive::in_directory(&cluster.home.path().join("archive"));
        for member in &mut cluster.members {
            archive.configure(member, "10ms");
            member
                .set_flag("--listen-metrics-urls", &format!("http://127.0.0.1:{}", ports::free()));
        }
        cluster.start_all();
        Site { cluster, archive }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.home.path().join(name)
    }

    /// Returns the revision, once the archive has it.
    fn put(&self, key: &str) -> i64 {
        let client = self.cluster.members[0].client();
        let revision = eventually("a put", || client.put(key, "value").ok());
        self.archive.wait_for(revision);
        revision
    }

    /// Keeps each copy as it is now, under its name and the number of the state.
    fn keep_copies(&self, state: usize) {
        self.cluster.wait_for_same_revision();
        let snapshot = self.path(&format!("snapshot.{state}"));
        self.cluster.members[0].client().save_snapshot(&snapshot).expect("a snapshot");
        let processes = self.cluster.members.iter().map(Member::process);
        processes.clone().for_each(|it| it.pause());
        for name in &COPIES[..4] {
            copy(&self.path(name), &self.path(&format!("{name}.{state}")));
        }
        processes.for_each(|it| it.signal(Signal::CONT));
    }

    /// Ends all members, and leaves only these copies, each at a state.
    fn leave_only(&mut self, states: [Option<usize>; 5]) {
        for member in &mut self.cluster.members {
            member.kill();
            member.set_flag("--force-new-cluster", "false");
            wipe(member);
        }
        for (name, state) in COPIES.into_iter().zip(states) {
            succeed(Command::new("rm").arg("-rf").arg(self.path(name)));
            state.inspect(|state| copy(&self.path(&format!("{name}.{state}")), &self.path(name)));
        }
        if states[DAMAGED].is_some() {
            corrupt_file(&self.path(COPIES[DAMAGED]).join("member/log"), "segment");
        }
    }

    /// All that the doctor prints, once it has `part`.
    #[track_caller]
    #[allow(clippy::print_stderr, reason = "a failure shows the reports so far")]
    fn advice_with(&self, part: &str) -> String {
        let metrics =
            |it: &Member| format!("{}={}", it.client_url, it.flag("--listen-metrics-urls"));
        let metrics = Vec::from_iter(self.cluster.members.iter().map(metrics)).join(",");
        let etcdctl =
            Etcdctl::ours().with_endpoints(&self.cluster.client_urls()).with_default_timeouts();
        let doctor =
            ["doctor", "--interval=10ms", "--command-timeout=500ms", "--metrics-urls", &metrics];
        eventually(part, || {
            let output = etcdctl.run(&doctor, "");
            let text =
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            eprintln!("{text}");
            text.contains(part).then_some(text)
        })
    }

    /// Runs the advised comparison with the copies that exist, and returns what it says to do.
    fn compare(&mut self, advice: &str) -> String {
        self.cluster.members.iter_mut().for_each(Member::kill);
        let line = advice.lines().find_map(|line| line.trim().strip_prefix("etcdutl "));
        let (verb, placeholders) = line.and_then(|it| it.split_once(' ')).expect("a command");
        let names = placeholders.split(' ').flat_map(|placeholder| match placeholder {
            "DATA_DIR" => &COPIES[..3],
            "BACKUP_URL" => &COPIES[3..4],
            "SNAPSHOT_FILE" => &COPIES[4..],
            other => panic!("{other} is no placeholder"),
        });
        let paths = names.map(|name| self.path(name)).filter(|path| path.exists());
        let text = succeed(command(verb).args(paths));
        let last = text.lines().last().and_then(|line| line.split_once(": "));
        last.unwrap_or_else(|| panic!("no verdict in {text}")).1.to_owned()
    }

    /// Does what the comparison has said, and returns the number of keys that a member then serves.
    fn recover(&mut self, verdict: &str) -> usize {
        let home = tempfile::tempdir().expect("a directory");
        let mut new = Member::standalone(home.path());
        match Vec::from_iter(verdict.split(' '))[..] {
            ["start", "the", "member", "of", path, "after", "`etcdutl", ref words @ ..] => {
                let mut members = self.cluster.members.iter_mut();
                let member = members.find(|it| it.data_dir == Path::new(path)).expect("a member");
                let words = format!("{} --", words.join(" ").trim_end_matches('`'));
                succeed(command(&words).args(&member.arguments));
                return keys(&member.start_serving());
            }
            ["restore", "the", "backup", _, "with", ref flags @ ..] => {
                self.archive.restore(&new, flags).expect("a restore");
            }
            ["restore", "the", "snapshot", path] => restore(&new, Path::new(path)),
            ["salvage", path, ..] => {
                let salvaged = home.path().join("salvaged.db");
                succeed(command("salvage --to").arg(&salvaged).arg(path));
                restore(&new, &salvaged);
            }
            _ => panic!("unknown advice: {verdict}"),
        }
        keys(&new.start_serving())
    }
}

fn copy(from: &Path, to: &Path) {
    succeed(Command::new("cp").args(["-aT", "--sparse=always"]).args([from, to]));
}

fn keys(client: &Client) -> usize {
    eventually("the keys", || client.get_prefix("k").ok()).len()
}

#[test]
fn the_advice_ends_with_the_newest_state_of_any_copies() {
    if !server_is_ours() {
        return;
    }
    let (mut site, mut random) = (Site::start(4), rng());
    for state in 0..STATES {
        site.put(&format!("k{state}"));
        site.keep_copies(state);
    }
    // Each copy in turn is the only one with the newest state.
    let first = random.random_range(0..COPIES.len());
    for round in 0..rounds(usual_or_full(COPIES.len(), 40)) {
        let newest = random.random_range(1..STATES);
        let mut states =
            COPIES.map(|_| random.random_bool(0.7).then(|| random.random_range(0..newest)));
        states[(first + round) % COPIES.len()] = Some(newest);
        site.leave_only(states);
        for survivor in site.cluster.members[..DAMAGED].iter_mut().filter(|it| it.data_dir.exists())
        {
            survivor.start();
            survivor.process().wait_for_line("now serving peer/client/metrics");
        }
        let advice = site.advice_with("etcdutl compare");
        let verdict = site.compare(&advice);
        assert_eq!(site.recover(&verdict), newest + 1, "{COPIES:?} at {states:?}: {verdict}");
    }
}

#[test]
fn a_backup_counts_only_as_far_as_it_is_readable() {
    if !server_is_ours() {
        return;
    }
    let mut site = Site::start(1);
    site.put("k0");
    site.cluster.members[0].client().save_snapshot(&site.path("snapshot")).expect("a snapshot");
    site.put("k1");
    // Only the upload with this value is so large. It is random, so that it does not shrink.
    let (client, mut random) = (site.cluster.members[0].client(), rng());
    let value = String::from_iter((0..100_000).map(|_| random.random_range('a'..='z')));
    site.archive.wait_for(client.put("k2", &value).expect("a put"));
    site.put("k3");
    site.cluster.members[0].kill();
    let files = succeed(Command::new("find").arg(site.path("archive")).args(["-size", "+20k"]));
    for file in files.lines() {
        let mut bytes = fs::read(file).expect("an object");
        bytes[10_000] ^= 1;
        fs::write(file, bytes).expect("it is writable");
    }

    let home = site.cluster.home.path().to_owned();
    let text = succeed(command("compare snapshot archive").current_dir(&home));
    let verdict =
        text.lines().last().and_then(|line| line.strip_prefix("The most is revision 3: "));
    let verdict = verdict.unwrap_or_else(|| panic!("{text}"));
    assert_eq!(site.recover(verdict), 2);

    fs::create_dir(site.path("empty")).expect("a directory");
    assert_fails(command("compare empty archive").current_dir(&home), "the directory is empty");
}

#[test]
fn a_restore_and_a_salvage_name_the_copy_that_has_more() {
    if !server_is_ours() {
        return;
    }
    let mut site = Site::start(1);
    let earlier = site.put("k1");
    let snapshot = site.path("snapshot");
    site.cluster.members[0].client().save_snapshot(&snapshot).expect("a snapshot");
    site.cluster.members[0].stop(Signal::TERM);
    copy(&site.path("m1.etcd"), &site.path("old"));
    copy(&site.path("archive"), &site.path("old-archive"));
    site.cluster.members[0].start_serving();
    let newest = site.put("k2");
    site.cluster.members[0].kill();

    let says = |words: &str, variable: &str, value: &str| {
        let mut command = command(words);
        command.current_dir(site.cluster.home.path()).env(variable, site.path(value));
        let output = command.output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let more = format!("ends at revision {earlier}, but another one has more. Revision {newest}:");
    let from_archive = format!("backup restore {} --dry-run", site.path("old-archive").display());
    for (words, variable, value, expected) in [
        ("snapshot restore snapshot --data-dir a", "ETCD_DATA_DIR", "m1.etcd", &*more),
        ("snapshot restore snapshot --data-dir b", "ETCD_BACKUP_URL", "archive", &more),
        ("snapshot restore snapshot --data-dir c", "ETCD_BACKUP_URL", "gone", "not compared with"),
        (&from_archive, "ETCD_DATA_DIR", "m1.etcd", &more),
        ("salvage old --to d", "ETCD_BACKUP_URL", "archive", &more),
        ("salvage m1.etcd --to e", "ETCD_BACKUP_URL", "old-archive", "No copy that was compared"),
    ] {
        let said = says(words, variable, value);
        assert!(said.contains(expected), "{words} with {value}: {said}");
    }
    let said = says("snapshot restore snapshot --data-dir f", "ETCD_DATA_DIR", "f");
    assert!(!said.contains("compared"), "its own output is no other copy: {said}");
}

#[test]
fn a_survivor_that_is_behind_the_backup_is_pointed_out_before_and_after_it_is_forced() {
    if !server_is_ours() {
        return;
    }
    let mut site = Site::start(3);
    let own = site.put("k1");
    site.cluster.wait_for_same_revision();
    site.cluster.members[2].stop(Signal::TERM);
    let newest = site.put("k2");
    let old_timeline = site.archive.wait_for(newest);
    site.cluster.members.iter_mut().for_each(Member::kill);
    site.cluster.members[2].start();
    let advice = site.advice_with(&format!("The continuous backup has revision {newest}, and"));
    assert!(advice.contains(&format!("has applied only {own}.")), "{advice}");

    let survivor = &mut site.cluster.members[2];
    survivor.kill();
    survivor.set_flag("--force-new-cluster", "true");
    survivor.start_serving();
    let warning = survivor.process().wait_for_line("writes that this cluster lacks");
    assert!(warning.contains(&old_timeline), "{warning}");
    site.advice_with("backup-has-more: m3 ");
    let new_timeline = site.archive.wait_for(own);
    let mut dry_run = site.archive.command(&["restore", "--dry-run", "--timeline", &new_timeline]);
    let said = String::from_utf8(dry_run.output().expect("it runs").stderr).expect("text");
    assert!(said.contains(&format!("{old_timeline} of the same cluster has more")), "{said}");

    let metrics = site.cluster.members[2].client_url.clone();
    eventually("the record of the first base", || {
        let oldest = Scrape::of(&metrics).value("etcd_backup_oldest_restorable_timestamp_seconds");
        (oldest > 0.0).then_some(())
    });
    // The next heartbeat comes only after a minute.
    eventually("the new timeline as the last and only live one", || {
        let text = site.archive.run(&["describe", "--write-out=json"]).ok()?;
        let mut timelines: Vec<Value> = serde_json::from_str(&text).expect("JSON");
        timelines.sort_by_key(|it| it["completeUntil"].to_string());
        let [old, new] = &timelines[..] else { return None };
        (new["timeline"] == *new_timeline && new["live"] == true && old["live"] == false)
            .then_some(())
    });
}
