//! `etcdutl verify` finds damage, and `etcdutl salvage` saves all else.

use super::damaged_files::files;
use super::marked_store::{
    KEYS, LARGE, SMALL, VICTIM, fill, find, locate, overwrite, remove_indexes, served,
};
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::operator::{assert_fails, assert_refuses, command, succeed};
use etcd_tests::process::{built_program, server_is_ours};
use etcd_tests::{Etcdctl, Fixture, Member, Signal, data_directory};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

fn etcdutl(member: &Member, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(built_program("etcdutl"))
        .args(arguments)
        .arg(&member.data_dir)
        .output()
        .expect("it starts");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// A member whose log does not reach back to the start of its cluster, as after a purge.
fn restored_member(fixture: &Fixture) -> Member {
    let (mut member, snapshot) =
        (fixture.start(&["--bcrypt-cost=4"]), fixture.home().join("empty"));
    member.client().save_snapshot(&snapshot).expect("a snapshot");
    member.kill();
    data_directory::restore(&member, &snapshot);
    member
}

/// Damages a killed member, whose last put may be only in its log. Returns how many keys its salvage has,
/// and whether it has that put.
#[track_caller]
fn check(damage: impl Fn(&Member), finding: &str) -> (usize, bool) {
    let fixture = Fixture::new();
    check_member(&fixture, restored_member(&fixture), damage, finding, &[])
}

#[track_caller]
fn check_member(
    fixture: &Fixture,
    mut member: Member,
    damage: impl Fn(&Member),
    finding: &str,
    flags: &[&str],
) -> (usize, bool) {
    fill(&member.start_serving(), LARGE);
    member.stop(Signal::TERM);
    member.start_serving().put("last", "put").expect("a put");
    assert!(etcdutl(&member, &["verify"]).expect_err("it runs").contains("in use"));
    member.stop(Signal::KILL);
    assert_eq!(etcdutl(&member, &["verify"]).as_deref(), Ok("no damage found\n"));
    damage(&member);
    let (before, snapshot) = (files(&member.data_dir), fixture.home().join("snapshot"));
    let salvage = [&["salvage", "--to", snapshot.to_str().expect("text")], flags].concat();
    for text in [
        etcdutl(&member, &["verify"]).expect_err("damage"),
        etcdutl(&member, &salvage).expect("a snapshot"),
    ] {
        assert!(text.contains(finding), "{text}");
    }
    assert!(etcdutl(&member, &salvage).expect_err("a second time").contains("it exists"));
    assert!(files(&member.data_dir) == before, "the source has changed");
    data_directory::restore(&member, &snapshot);
    let client = member.start_serving();
    let (right, wrong) = served(&client, LARGE);
    assert_eq!(wrong, 0);
    (right, client.get("last", Linearizable).expect("a get").is_some())
}

fn remove(member: &Member, name_part: &str) {
    for path in files(&member.data_dir).keys().filter(|it| it.to_string_lossy().contains(name_part))
    {
        fs::remove_file(member.data_dir.join(path)).expect("a file");
    }
}

#[test]
fn a_lost_value_is_named_and_its_key_deleted() {
    if server_is_ours() {
        assert_eq!(check(|member| overwrite(locate(member), b"damage"), VICTIM), (KEYS - 1, true));
    }
}

/// The damage may have hit the name of a key, which would then have its previous value.
#[test]
fn a_lone_member_that_cannot_tell_which_key_is_lost_names_salvage() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = restored_member(&fixture);
    let client = member.start_serving();
    client.put(VICTIM, "previous").expect("a put");
    fill(&client, LARGE);
    member.stop(Signal::TERM);
    remove_indexes(&member);
    let (file, in_value) = locate(&member);
    let before_value = &fs::read(&file).expect("a file")[..in_value as usize - 50];
    let name = before_value.windows(VICTIM.len()).rposition(|it| it == VICTIM.as_bytes());
    overwrite((file, name.expect("the name") as u64), b"XXXX");
    assert_refuses(&mut member, None, "`etcdutl salvage`");
    let snapshot = fixture.home().join("snapshot");
    let text = etcdutl(&member, &["salvage", "--to", snapshot.to_str().expect("text")]);
    let text = text.expect("a snapshot");
    assert!(text.contains("the names of lost keys may be garbled"), "{text}");
    data_directory::restore(&member, &snapshot);
    assert_eq!(served(&member.start_serving(), LARGE).0, KEYS - 1);
}

#[test]
fn blocks_after_a_lost_header_are_found_without_an_index_file() {
    let damage = |member: &Member| {
        remove(member, "revisions-f");
        let (file, offset) = locate(member);
        overwrite((file, offset - 256), &[0; 512]);
    };
    if server_is_ours() {
        assert_eq!(check(damage, "up to 2 rows are lost"), (KEYS - 2, true));
    }
}

#[test]
fn entries_after_a_damaged_one_that_was_applied_are_saved() {
    let damage = |member: &Member| {
        let segment = member.data_dir.join("member/log/0000000000000001.segment");
        overwrite((segment.clone(), find(&segment, VICTIM).expect("an entry")), b"damage");
    };
    if server_is_ours() {
        assert_eq!(check(damage, ".segment: records before"), (KEYS, true));
    }
}

#[test]
fn keys_are_saved_without_the_other_tables() {
    let damage = |member: &Member| remove(member, ".sst");
    if server_is_ours() {
        let fixture = Fixture::new();
        let member = restored_member(&fixture);
        let (keys, _) = check_member(&fixture, member, damage, "table authUsers", &["--auth=off"]);
        assert_eq!(keys, KEYS);
    }
}

fn table_files(member: &Member) -> Vec<PathBuf> {
    let paths = files(&member.data_dir).into_keys().map(|path| member.data_dir.join(path));
    paths.filter(|path| path.extension().is_some_and(|it| it == "sst")).collect()
}

#[test]
fn the_loss_of_any_table_file_costs_no_key() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = restored_member(&fixture);
    // The defragmentation, the stop and the start each write a table file. The last one lists no revision file.
    let client = member.start_serving();
    fill(&client, SMALL);
    client.defragment().expect("one table file");
    ["1", "2"].into_iter().for_each(|value| _ = client.put("k-flushed", value).expect("a put"));
    member.stop(Signal::TERM);
    let client = member.start_serving();
    client.put("k-logged", "").expect("a put");
    let keys = client.get_prefix("k").expect("a range");
    member.kill();

    let (source, tables) = (member.data_dir.clone(), table_files(&member));
    assert!(tables.len() >= 3, "{tables:?}");
    member.set_data_dir(fixture.home().join("restored"));
    for (number, table) in tables.iter().enumerate() {
        let snapshot = fixture.home().join(format!("{number}.db"));
        let aside = fixture.home().join("aside");
        fs::rename(table, &aside).expect("a file");
        let salvage = |words| {
            let mut command = command(words);
            command.args([&snapshot, &source]);
            command
        };
        assert_fails(&mut salvage("salvage --to"), "--auth=on or --auth=off");
        let report = succeed(&mut salvage("salvage --auth=off --to"));
        assert!(report.contains("deleted keys may return"), "{report}");
        data_directory::restore(&member, &snapshot);
        assert!(
            member.start_serving().get_prefix("k").expect("a range") == keys,
            "{table:?}: {report}"
        );
        member.kill();
        fs::rename(aside, table).expect("a file");
    }
}

#[test]
fn a_log_with_all_entries_replaces_a_damaged_state() {
    let damage = |member: &Member| {
        overwrite(locate(member), b"damage");
        remove(member, ".sst");
    };
    if server_is_ours() {
        let fixture = Fixture::new();
        assert_eq!(check_member(&fixture, fixture.member(&[]), damage, ".sst", &[]), (KEYS, true));
    }
}

#[test]
fn lost_tables_let_nobody_in_lock_nobody_out_and_make_no_key_eternal() {
    if !server_is_ours() {
        return;
    }
    const COUNT: i64 = 150;
    let fixture = Fixture::new();
    let mut member = restored_member(&fixture);
    let client = member.start_serving();
    for id in 1..=COUNT {
        client.grant(id, 3000).expect("a lease");
        client.put_leased(&format!("lock/{id}"), "", id).expect("a put");
        client.add_user(&format!("app{id}"), "secret").expect("a user");
    }
    client
        .add_user("root", "secret")
        .and_then(|()| client.grant_role("root", "root"))
        .expect("root");
    client.enable_auth().expect("authentication");
    member.stop(Signal::TERM);
    let (source, intact) = (member.data_dir.clone(), files(&member.data_dir));
    let tables = intact.iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "sst"));
    let (table, bytes) = tables.max_by_key(|(_, bytes)| bytes.len()).expect("a file");
    member.set_data_dir(fixture.home().join("restored"));
    let mut reports = String::new();
    let mut refusals = 0;
    for tenth in [0, 2, 4, 8] {
        fs::write(source.join(table), bytes).expect("a file");
        overwrite((source.join(table), (bytes.len() * tenth / 10 + 20) as u64), &[0; 20]);
        let snapshot = fixture.home().join(format!("{tenth}.db"));
        let output = command("salvage --to").args([&snapshot, &source]).output().expect("it runs");
        reports += &String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            assert!(String::from_utf8_lossy(&output.stderr).contains("--auth=on"), "{output:?}");
            refusals += 1;
            reports += &succeed(command("salvage --auth=on --to").args([&snapshot, &source]));
        }
        data_directory::restore(&member, &snapshot);
        assert!(member.start_serving().get("lock/1", Linearizable).is_err(), "{reports}");
        let password = fs::read_to_string(snapshot.with_extension("db.password"));
        let user = format!("--user=root:{}", password.as_deref().unwrap_or("secret").trim());
        let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
        let leases = etcdctl.succeed(&["lease", "list", &user]);
        assert!(leases.starts_with(&format!("found {COUNT} leases")), "{leases}");
        member.kill();
    }
    assert!(refusals > 0 && reports.contains("granted again"), "{refusals}: {reports}");
}

#[test]
fn a_lost_root_gets_a_private_password_and_a_denied_write_stays_denied() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = restored_member(&fixture);
    let client = member.start_serving();
    client.put("key", "kept").expect("a put");
    client
        .add_user("root", "secret")
        .and_then(|()| client.grant_role("root", "root"))
        .expect("root");
    client.enable_auth().expect("authentication");
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    etcdctl.succeed(&["defrag", "--user=root:secret"]);
    member.stop(Signal::TERM);
    member.start_serving().put("key", "denied").expect_err("no user");
    member.kill();
    fs::remove_file(&table_files(&member)[0]).expect("the file with the users");

    let snapshot = fixture.home().join("salvaged.db");
    let report = succeed(command("salvage --auth=on --to").args([&snapshot, &member.data_dir]));
    let file = fixture.home().join("salvaged.db.password");
    let password = fs::read_to_string(&file).expect("a password");
    assert!(
        report.contains("salvaged.db.password") && !report.contains(password.trim()),
        "{report}"
    );
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o077, 0);
    data_directory::restore(&member, &snapshot);
    member.start_serving().get("key", Linearizable).expect_err("no user");
    assert_eq!(
        etcdctl.succeed(&["get", "key", &format!("--user=root:{}", password.trim())]),
        "key\nkept\n"
    );
}

#[test]
fn a_lost_log_may_have_turned_authentication_on_only_if_root_exists() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = restored_member(&fixture);
    let empty = fixture.home().join("empty-log");
    fs::create_dir(&empty).expect("a directory");
    let salvage = |member: &Member, name: &str| {
        let mut command = command("salvage --to");
        command.args([&fixture.home().join(name), &member.data_dir]).arg("--wal-dir").arg(&empty);
        command
    };
    member.start_serving().put("key", "").expect("a put");
    member.stop(Signal::TERM);
    succeed(&mut salvage(&member, "without-root.db"));
    member.start_serving().add_user("root", "secret").expect("a user");
    member.stop(Signal::TERM);
    assert_fails(&mut salvage(&member, "with-root.db"), "--auth=on or --auth=off");
}

#[test]
fn a_logged_put_is_saved_although_its_lease_is_lost() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = restored_member(&fixture);
    let client = member.start_serving();
    (1..=400).for_each(|id| _ = client.grant(id * 0x0123_4567_89ab, 3000).expect("a lease"));
    member.stop(Signal::TERM);
    // The state as it is now, with the log as it will be.
    let (state, flushed) = (member.data_dir.join("member/state"), fixture.home().join("flushed"));
    assert!(Command::new("cp").arg("-a").args([&state, &flushed]).status().expect("cp").success());
    let client = member.start_serving();
    for id in (1..=400).step_by(20) {
        client.put_leased(&format!("lock/{id}"), "", id * 0x0123_4567_89ab).expect("a put");
    }
    let keys = client.get_prefix("lock/").expect("a range");
    member.kill();
    fs::remove_dir_all(&state).and_then(|()| fs::rename(flushed, &state)).expect("a directory");
    let tables = files(&member.data_dir)
        .into_iter()
        .filter(|(path, _)| path.extension().is_some_and(|it| it == "sst"));
    let (table, bytes) = tables.max_by_key(|(_, bytes)| bytes.len()).expect("a file");
    overwrite((member.data_dir.join(table), bytes.len() as u64 / 4), &[0xa5; 20]);
    let snapshot = fixture.home().join("salvaged.db");
    let report = succeed(command("salvage --to").args([&snapshot, &member.data_dir]));
    assert!(report.contains("granted again"), "{report}");
    data_directory::restore(&member, &snapshot);
    assert_eq!(member.start_serving().get_prefix("lock/").expect("a range"), keys);
}
