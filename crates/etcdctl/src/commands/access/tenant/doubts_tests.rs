//! The table of doubts and warnings.

use etcd_proto::authpb::permission::Type;

use super::super::ranges::permissions;
use super::*;

/// Reads words such as `shop=/shop/` for write access, and `shop:/shared/` for read access.
fn access(text: &str) -> Access {
    let mut access = Access::new();
    for grant in text.split_whitespace() {
        let (user, prefix) = grant.split_once(['=', ':']).expect("a user and a prefix");
        let mut permission = permissions(&[prefix.to_owned()], &[]).remove(0);
        if grant.contains('=') {
            permission.set_perm_type(Type::Readwrite);
        }
        access.entry(user.to_owned()).or_default().push(permission);
    }
    access
}

fn sentences(change: &Change, measured: &Measurements) -> Vec<String> {
    let Review { doubts, warnings } = review(change, measured);
    doubts.into_iter().chain(warnings.into_iter().map(|it| format!("warning: {it}"))).collect()
}

/// Each sentence must contain the expected text in its place.
#[track_caller]
fn check(change: &Change, measured: &Measurements, expected: &[&str]) {
    let found = sentences(change, measured);
    let matches = found.iter().zip(expected).all(|(found, expected)| found.contains(expected));
    assert!(matches && found.len() == expected.len(), "{found:#?} instead of {expected:#?}");
}

fn adding(before: &str, added: &str) -> Change {
    let after = access(&format!("{before} {added}"));
    Change { before: access(before), after, ..Change::default() }
}

#[test]
fn access_to_the_keys_of_another_tenant_is_a_doubt_only_once() {
    let table: &[(&str, &str, &[&str])] = &[
        ("a=/a/", "b=/a/", &["user b gets write access to /a/, and so to the keys of user a"]),
        ("a=/a/", "b=/a/b/", &["keys of user a, which has /a/"]),
        ("a=/t/a/", "b=/t/", &["keys of user a, which has /t/a/"]),
        ("a=/a/ b:/a/", "b=/a/", &["keys of user a"]),
        ("a=/a/", "b=", &["write access to all keys, and so to the keys of user a"]),
        ("", "a=/a/ b=/a/", &["keys of user b", "keys of user a"]),
        ("a=/a/ b=/b/ c=/c/ d=/d/", "e=/", &["user a", "user b", "user c"]),
        ("a=/t/ b=/t/b/", "c=/t/", &["user a", "user b"]),
        ("a=/a/ a=/a/x/", "b=/a/b/", &["keys of user a"]),
        ("a=/ab/", "b=/a", &["user b: /a lacks a final slash, and so includes /ab/ of user a"]),
        ("a=/a-b/", "b:/a", &["user b: /a lacks a final slash, and so includes /a-b/ of user a"]),
        ("b:/a", "a=/ab/", &["user b: /a lacks a final slash, and so includes /ab/ of user a"]),
        ("b=/a", "a=/ab/", &["user b: /a lacks a final slash"]),
        ("", "a=/ab/ b=/a", &["user b: /a lacks a final slash"]),
        ("a=/ab/ b:/ab/", "b=/a", &["user b gets write access to /a"]),
    ];
    for (before, added, expected) in table {
        check(&adding(before, added), &Measurements::default(), expected);
        check(&adding(&format!("{before} {added}"), ""), &Measurements::default(), &[]);
    }
}

#[test]
fn healthy_layouts_have_no_doubts() {
    for (before, added) in [
        ("a=/a/", "b=/b/ b=/a-b/"),
        ("a=/a/", "b:/a/ c:/ d: e:/a"),
        ("a:/shared/ b:/shared/", "c=/shared/"),
        ("a=/a/", "a=/a/b/ a=/a"),
        ("ops= tools=/", "a=/a/"),
        ("ops=/t/ a=/t/a/", "b=/t/b/"),
        ("a=/t/ b=/t/", "a=/t/a/"),
        ("a=team-a/", "audit:team-"),
        ("a=/ab/", "b:/ab/ b:/a"),
        ("a=/a/", "b=/b"),
    ] {
        check(&adding(before, added), &Measurements::default(), &[]);
    }
    let handed_over =
        Change { before: access("a=/a/"), after: access("b=/a/"), ..Change::default() };
    check(&handed_over, &Measurements::default(), &[]);
}

#[test]
fn the_keys_and_the_history_of_a_new_prefix_are_named() {
    let mut measured = Measurements::default();
    measured.contents.insert("/a/".into(), Contents { keys: 7, ..Contents::default() });
    measured.contents.insert("/b/".into(), Contents { history_bytes: 9, ..Contents::default() });
    measured.contents.insert("/c/".into(), Contents::default());
    measured.stray_keys.insert("/d".into(), Some("/docs/1".into()));
    let table: &[(&str, &[&str])] = &[
        ("a=/a/", &["warning: user a: its new prefix /a/ already has 7 keys"]),
        ("a=/b/", &["warning: user a: its new prefix /b/ already has history"]),
        ("a=/c/ a:/a/", &[]),
        ("a:/d", &["user a: /d lacks a final slash, and so includes the key /docs/1"]),
        ("a:/d a:/docs/", &[]),
    ];
    for (added, expected) in table {
        check(&adding("", added), &measured, expected);
    }
}

#[test]
fn a_permission_that_a_missing_list_removes_is_named() {
    let unlisted = vec![("a".to_owned(), access("a=/a/")["a"][0].clone())];
    let expected =
        "user a loses read-write /a/, since its entry lacks that list: write `read-write: []`";
    check(&Change { unlisted, ..Change::default() }, &Measurements::default(), &[expected]);
}

#[test]
fn a_limit_is_compared_with_the_use_the_store_and_the_tenants() {
    let mut measured = Measurements::default();
    measured.contents.insert("/a/".into(), Contents { keys: 10, bytes: 500, history_bytes: 0 });
    let limit = |[max_keys, max_bytes]: [i64; 2]| PrefixLimit {
        prefix: "/a/".into(),
        max_keys,
        max_bytes,
        ..PrefixLimit::default()
    };
    let table: [(_, _, _, &[&str]); _] = [
        ("a=/a/", [0, 0], [9, 0], &["prefix /a/: max-keys 9 is below its present use of 10"]),
        ("a=/a/", [0, 900], [0, 499], &["max-bytes 499 is below its present use of 500"]),
        ("a=/a/", [0, 0], [10, 500], &[]),
        ("a=/a/", [5, 100], [6, 100], &[]),
        ("a=/a/", [5, 100], [0, 0], &[]),
        ("a=/a/", [0, 0], [0, 1001], &["warning: prefix /a/: max-bytes 1001 exceeds the quota"]),
        ("a=/a/", [0, 1001], [20, 1001], &[]),
        ("a=/b/", [0, 0], [20, 0], &["warning: prefix /a/: its limits bind no tenant"]),
        ("a=/a/x/", [0, 0], [20, 0], &[]),
        ("", [0, 0], [20, 0], &[]),
    ];
    for (users, old, new, expected) in table {
        let prefixes = vec![(limit(old), limit(new))];
        check(
            &Change { prefixes, store_quota_bytes: 1000, ..adding(users, "") },
            &measured,
            expected,
        );
    }
    let limited_users = vec!["a".to_owned(), "typo".to_owned()];
    let change = Change { limited_users, ..adding("", "a=/b/") };
    check(&change, &measured, &["warning: user typo does not exist"]);
}
