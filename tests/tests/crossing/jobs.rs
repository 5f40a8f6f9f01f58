//! The team's jobs, and what each must achieve under its limits.

use std::process::Output;

use etcd_tests::wait::eventually;
use serde_json::json;

use super::disturbances::try_to_take;
use super::round::{Job, Limit, Size};
use super::world::{
    DATA_KEYS, Keys, MAX_LEASES, MAX_WATCHERS, PASSWORD, World, assert_success, data,
};
use crate::proxies::watch_stream::WatchStream;

/// More than the limit of watchers, and more than a second's requests.
const WATCHERS: usize = MAX_WATCHERS + 2;
/// A larger job adds so many keys. That is more than a full quota lets pass for leases.
const MORE_KEYS: usize = 30;

pub(super) fn run(world: &World<'_>) {
    match world.round.job {
        Job::ListAndWatch => list_and_watch(world),
        Job::Lock => {
            let output = world.etcdctl("team").succeed(&["lock", "/team/deploy", "echo", "held"]);
            assert_eq!(output, "held\n");
        }
        Job::Lease => lease(world),
        Job::Export => {
            let output = world.etcdctl("team").succeed(&["export", "--prefix", "/team/data/"]);
            let keys = output.lines().filter(|line| line.starts_with(r#"{"key":"/team/data/"#));
            assert_eq!(keys.count(), DATA_KEYS);
        }
        Job::Import => import(world),
        Job::Undo => undo(world),
        Job::Mirror => mirror(world),
        Job::Ls => {
            assert_eq!(
                world.etcdctl("team").succeed(&["ls", "/team/data/"]).lines().count(),
                DATA_KEYS
            );
        }
        Job::Du => {
            let output = world.etcdctl("team").succeed(&["du", "/team/data/"]);
            let total = output.lines().nth(1).and_then(|line| line.split_whitespace().next());
            assert_eq!(total, Some(DATA_KEYS.to_string().as_str()), "{output}");
        }
    }
}

/// Each watcher has a key of its own, so that the proxy cannot join them.
fn list_and_watch(world: &World<'_>) {
    let client = world.client("team");
    assert_eq!(client.get_prefix("/team/services/").expect("a small list").len(), 1);
    let mut stream = WatchStream::open(world.endpoint(), &[("token", client.token())]);
    let keys = Vec::from_iter(data("/team/data/", WATCHERS).into_keys());
    let mut watched = Vec::new();
    for key in &keys {
        let response = stream.create(key, 0);
        match response.canceled {
            true => assert!(response.cancel_reason.contains("watchers"), "{response:?}"),
            false => watched.push(key),
        }
    }
    assert_eq!(watched.len(), if world.has(Limit::Watchers) { MAX_WATCHERS } else { WATCHERS });
    let root = world.root();
    for key in watched {
        let revision = root.put(&world.real(key), "").expect("a put that shrinks the prefix");
        assert_eq!(stream.revisions_until(revision), [revision]);
    }
}

fn lease(world: &World<'_>) {
    let client = world.client("team");
    let leases = [(); MAX_LEASES].map(|()| client.grant(0, 600).expect("within max-leases"));
    match client.grant(0, 600) {
        Ok(_) => assert!(!world.has(Limit::Leases), "one lease too many"),
        Err(it) => assert!(world.has(Limit::Leases) && it.message.contains("max-leases"), "{it}"),
    }
    let lease = leases[0];
    try_to_take(world, lease);
    client.put_leased("/team/leader", "me", lease).expect("a leader, also in a full prefix");
    assert_eq!(client.keep_alive(lease).expect("a renewal"), 600);
    assert_eq!(client.time_to_live(lease).expect("its TTL").keys, ["/team/leader"]);
    client.revoke(lease).expect("a revocation");
    client.grant(0, 600).expect("the revoked lease has made room");
}

/// All keys get new names, which sort before the old ones.
fn import(world: &World<'_>) {
    let before = world.keys("/team/data/");
    let wanted = data("/team/data/+", DATA_KEYS + added_keys(world));
    let lines = wanted.iter().map(|(key, value)| json!({"key": key, "value": value}));
    let end = json!({"end": {"prefix": "/team/data/"}});
    let file = Vec::from_iter(lines.chain([end]).map(|line| line.to_string())).join("\n");
    let output = world.etcdctl("team").run(&["import", "-", "--prune", "--yes"], &file);
    check_all_or_nothing(world, &output, &before, &wanted);
}

/// Keys were deleted. For a larger job, other keys have taken their room since.
fn undo(world: &World<'_>) {
    let root = world.root();
    let wanted = world.keys("/team/data/");
    let revision = root.put("/mark", "").expect("a put").to_string();
    assert_eq!(root.delete_prefix(&world.real("/team/data/0")), Ok(100));
    for (key, value) in data("/team/other/", added_keys(world)) {
        root.put(&world.real(&key), &value).expect("the delete has made room");
    }
    let before = world.keys("/team/data/");
    let undo = ["undo", "--prefix", "/team/data/", "--to-revision", &revision, "--yes"];
    check_all_or_nothing(world, &world.etcdctl("team").run(&undo, ""), &before, &wanted);
}

/// A mirror always needs room for a second copy. It cannot know the end of its job, so it stops at the quota.
fn mirror(world: &World<'_>) {
    let user = format!("--dest-user=team:{PASSWORD}");
    let destination = &world.endpoint().client_url;
    let arguments =
        ["make-mirror", "--prefix=/team/data/", "--dest-prefix=/team/copy/", &user, destination];
    let mut mirror = world.etcdctl("team").spawn(&arguments);
    if world.has(Limit::FullQuota) {
        assert!(!mirror.wait_for_exit().success());
        mirror.wait_for_line("max-keys");
        assert_eq!(world.keys("/team/copy/"), Keys::new());
        return;
    }
    let await_copy = |count| {
        eventually("the mirror's copy", || {
            assert!(!mirror.has_exited(), "{:?}", mirror.lines());
            (world.keys("/team/copy/") == data("/team/copy/", count)).then_some(())
        });
    };
    await_copy(DATA_KEYS);
    let root = world.root();
    for (key, value) in data("/team/data/", DATA_KEYS + MORE_KEYS).iter().skip(DATA_KEYS) {
        root.put(&world.real(key), value).expect("a put");
    }
    await_copy(DATA_KEYS + MORE_KEYS);
}

fn added_keys(world: &World<'_>) -> usize {
    match world.round.size {
        Size::Same => 0,
        Size::Larger => MORE_KEYS,
    }
}

#[track_caller]
fn check_all_or_nothing(world: &World<'_>, output: &Output, before: &Keys, wanted: &Keys) {
    let after = world.keys("/team/data/");
    let said = String::from_utf8_lossy(&output.stderr);
    if world.has(Limit::FullQuota) && world.round.size == Size::Larger {
        assert!(!output.status.success() && said.contains("max-keys"), "{said}");
        assert!(after == *before, "a refused job has left {} keys: {said}", after.len());
    } else {
        assert_success(output);
        assert!(after == *wanted, "a finished job has left {} keys: {said}", after.len());
    }
}
