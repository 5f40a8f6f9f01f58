//! An unauthorized client can neither read nor change anything, whatever token or RPC it uses.

mod audit;
mod calls;
mod fixture;
mod listeners;
mod passwords;
mod revoked_watch;
mod security_doc;

use calls::{ANONYMOUS_CALLS, ANY_USER_CALLS, CallResult, Calls};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::{Signal, server_is_ours};
use etcd_tests::wait::eventually;
use fixture::{Fixture, jwt};
use pb::request_op::Request as Operation;
use std::time::Duration;
use tonic::Code;

const EMPTY: &str = "etcdserver: user name is empty";
const DENIED: &str = "etcdserver: permission denied";
const INVALID: &str = "etcdserver: invalid auth token";
const OLD: &str = "etcdserver: revision of auth store is old";

/// Asserts that every call not listed in `open` was rejected with one of `texts`.
#[track_caller]
fn assert_all_rejected(results: &[(&'static str, CallResult)], open: &[&str], texts: &[&str]) {
    for (name, result) in results {
        match result {
            Ok(()) => assert!(open.contains(name), "{name} succeeded"),
            Err((_, text)) if open.contains(name) => {
                assert!(![EMPTY, DENIED, INVALID].contains(&text.as_str()), "{name}: {text}");
            }
            // Observe gives no reason. The other calls are matched by the end of the text only: a
            // watch reports the error on its stream, and the lock service drops the status code.
            Err((Code::Unknown, _)) if *name == "Observe" => {}
            Err((_, text)) => {
                let is_known = texts.iter().any(|known| text.ends_with(known));
                assert!(is_known, "{name}: {text}");
            }
        }
    }
}

#[test]
fn anonymous_clients_are_rejected() {
    let fixture = Fixture::start(&[]);
    let before = fixture.fingerprint();
    let results = fixture.block_on(Calls::new(&fixture.channel, None).all());
    assert_all_rejected(&results, ANONYMOUS_CALLS, &[EMPTY]);
    assert_eq!(fixture.fingerprint(), before);
}

#[test]
fn a_user_without_permissions_can_make_only_harmless_calls() {
    let fixture = Fixture::start(&[]);
    let token = fixture.login("poor", "poor");
    let before = fixture.fingerprint();
    let results = fixture.block_on(Calls::new(&fixture.channel, Some(&token)).all());
    assert_all_rejected(&results, ANY_USER_CALLS, &[DENIED]);
    assert_eq!(fixture.fingerprint(), before);
}

#[test]
fn forged_truncated_and_revoked_tokens_are_rejected() {
    let fixture = Fixture::start(&[]);
    let root = fixture.root.clone();
    let (letters, index) = root.split_once('.').expect("a simple token");
    let revoked = fixture.login("ann", "ann");
    fixture.change_password("ann", "other");
    let deleted = fixture.login("poor", "poor");
    fixture.delete_user("poor");
    let before = fixture.fingerprint();
    let mut bad = vec![
        String::new(),
        ".".to_owned(),
        format!(".{index}"),
        letters.to_owned(),
        format!("{letters}."),
        format!("{letters}.0{index}"),
        format!("{letters}.+{index}"),
        format!("{letters}.{index}.{index}"),
        format!("{}.{index}", letters.to_lowercase()),
        format!("{}.{index}", "a".repeat(16)),
        format!("{letters}.99999999999999999999999"),
        root[1..].to_owned(),
        format!(" {root}x"),
        format!("bearer {root}"),
        revoked,
        deleted,
    ];
    bad.retain(|token| *token != root);
    for token in bad {
        let results = fixture.block_on(Calls::new(&fixture.channel, Some(&token)).all());
        assert_all_rejected(&results, &[], &[INVALID]);
    }
    assert_eq!(fixture.fingerprint(), before);
}

#[test]
fn a_token_is_invalid_after_its_ttl() {
    const TTL: Duration = Duration::from_secs(5);
    let fixture = Fixture::start(&["--auth-token-ttl=5"]);
    let ann = fixture.login("ann", "ann");
    assert_eq!(fixture.get("a", Some(&ann)), Ok(()));
    // Polling for the expiry would refresh the token's TTL. etcd looks for expired tokens each second.
    std::thread::sleep(TTL + Duration::from_secs(2));
    assert_eq!(fixture.get("a", Some(&ann)), Err((Code::Unauthenticated, INVALID.to_owned())));
}

#[test]
fn a_token_is_invalid_after_a_restart_or_disabling_auth() {
    let mut fixture = Fixture::start(&[]);
    let invalid = Err((Code::Unauthenticated, INVALID.to_owned()));
    let root = fixture.login("root", "root");
    fixture.restart(Signal::TERM);
    assert_eq!(fixture.get("a", Some(&root)), invalid, "a restart invalidates all tokens");
    let root = fixture.login("root", "root");
    fixture.root.clone_from(&root);
    fixture.disable();
    assert_eq!(fixture.get("a", Some("no token at all")), Ok(()), "the token is ignored");
    fixture.enable();
    assert_eq!(fixture.get("a", Some(&root)), invalid);
}

/// After a crash the member replays its log, including the entries that issued tokens.
#[test]
fn a_token_issued_before_a_crash_is_invalid() {
    let mut fixture = Fixture::start(&[]);
    let tokens = [fixture.login("ann", "ann"), fixture.root.clone()];
    fixture.restart(Signal::KILL);
    for token in tokens {
        let invalid = Err((Code::Unauthenticated, INVALID.to_owned()));
        assert_eq!(fixture.get("a", Some(&token)), invalid);
    }
    let ann = fixture.login("ann", "ann");
    assert_eq!(fixture.get("a", Some(&ann)), Ok(()));
}

#[test]
fn a_range_may_not_reach_one_key_past_the_permission() {
    let fixture = Fixture::start(&[]);
    let token = fixture.login("ann", "ann");
    let calls = Calls::new(&fixture.channel, Some(&token));
    let before = fixture.fingerprint();
    let denied = Err((Code::PermissionDenied, DENIED.to_owned()));
    for (key, end) in
        [("a", "c\0"), ("`", "c"), ("a", "\0"), ("\0", "\0"), ("c", ""), ("a", "d"), ("k\0", "")]
    {
        for result in fixture.block_on(calls.reads(key, end)) {
            assert_eq!(result.1, denied, "{} {key:?} {end:?}", result.0);
        }
        for result in fixture.block_on(calls.writes(key, end)) {
            assert_eq!(result.1, denied, "{} {key:?} {end:?}", result.0);
        }
    }
    assert_eq!(fixture.fingerprint(), before);
    for result in fixture.block_on(calls.reads("a", "c")) {
        assert_eq!(result.1, Ok(()), "{}", result.0);
    }
}

#[test]
fn write_permission_does_not_leak_values_through_txns() {
    let fixture = Fixture::start(&[]);
    let token = fixture.login("ann", "ann");
    let calls = Calls::new(&fixture.channel, Some(&token));
    let denied = Err((Code::PermissionDenied, DENIED.to_owned()));
    let key = || "w".into();
    let put_with_prev_kv = pb::PutRequest { key: key(), prev_kv: true, ..Default::default() };
    let plain_put = pb::PutRequest { key: key(), ..Default::default() };
    let deleted = pb::DeleteRangeRequest { key: key(), prev_kv: true, ..Default::default() };
    let read = pb::RangeRequest { key: key(), ..Default::default() };
    let before = fixture.fingerprint();
    for operation in [
        Operation::RequestPut(put_with_prev_kv),
        Operation::RequestDeleteRange(deleted),
        Operation::RequestRange(read),
    ] {
        for txn in calls::wrapped_in_txns(operation) {
            assert_eq!(fixture.block_on(calls.txn(txn)), denied);
        }
    }
    let compare = pb::Compare { key: key(), ..Default::default() };
    let guess = pb::TxnRequest { compare: vec![compare], ..Default::default() };
    assert_eq!(fixture.block_on(calls.txn(guess.clone())), denied);
    let inner = pb::RequestOp { request: Some(Operation::RequestTxn(guess)) };
    let nested = pb::TxnRequest { failure: vec![inner], ..Default::default() };
    assert_eq!(fixture.block_on(calls.txn(nested)), denied);
    assert_eq!(fixture.fingerprint(), before);
    let put = pb::RequestOp { request: Some(Operation::RequestPut(plain_put)) };
    let permitted = pb::TxnRequest { success: vec![put], ..Default::default() };
    assert_eq!(fixture.block_on(calls.txn(permitted)), Ok(()));
}

#[test]
fn a_lease_gives_no_access_to_other_users_keys() {
    let fixture = Fixture::start(&[]);
    let token = fixture.login("ann", "ann");
    let calls = Calls::new(&fixture.channel, Some(&token));
    fixture.grant_root_lease(7, "z");
    let before = fixture.fingerprint();
    for (name, result) in fixture.block_on(calls.with_lease(7, "a")) {
        assert_eq!(result, Err((Code::PermissionDenied, DENIED.to_owned())), "{name}");
    }
    assert_eq!(fixture.fingerprint(), before);
}

#[test]
fn a_jwt_needs_the_right_key_algorithm_and_claims() {
    let keys = jwt::Keys::new();
    let fixture = Fixture::start(&[&keys.flag("ttl=600s")]);
    let revision = fixture.auth_revision();
    let claims = jwt::claims("root", revision, 600);
    let before = fixture.fingerprint();
    for token in keys.forgeries(&fixture.root, &claims) {
        let results = fixture.block_on(Calls::new(&fixture.channel, Some(&token)).all());
        assert_all_rejected(&results, &[], &[INVALID]);
    }
    for bad in [jwt::claims("root", revision, -1), "{}".to_owned(), "[]".to_owned()] {
        let token = keys.sign(&bad);
        let result = fixture.get("a", Some(&token));
        assert_eq!(result, Err((Code::Unauthenticated, INVALID.to_owned())), "{bad}");
    }
    let deleted = keys.sign(&jwt::claims("gone", revision, 600));
    let result = fixture.get("a", Some(&deleted));
    assert_eq!(result, Err((Code::PermissionDenied, DENIED.to_owned())));
    assert_eq!(fixture.fingerprint(), before);
    assert_eq!(fixture.get("a", Some(&keys.sign(&claims))), Ok(()), "the key is the right one");
    // After any change to users or roles, KV requests reject all earlier tokens as too old.
    fixture.change_password("ann", "other");
    let result = fixture.get("a", Some(&fixture.root));
    assert_eq!(result, Err((Code::InvalidArgument, OLD.to_owned())));
}

#[test]
fn a_flood_of_logins_does_not_block_puts() {
    const LOGINS: usize = 200;
    // A real etcd checks all passwords concurrently, and puts time out meanwhile.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::start(&["--bcrypt-cost=8"]);
    let (waiting, puts) = fixture.puts_during_logins(LOGINS, 20);
    assert_eq!(puts, 20);
    assert!(waiting > 0, "all logins were done before the puts");
    // The canceled logins do not block a new one.
    fixture.login("ann", "ann");
}

#[test]
fn a_token_from_one_member_is_valid_on_the_others() {
    fixture::on_three_members(|members, token| {
        for member in members {
            assert_eq!(member.get("a", Some(token)), Ok(()));
        }
    });
}

/// The member cannot determine the token's age from its log. etcd accepts the token.
#[test]
fn a_member_rejects_a_token_issued_while_it_was_down() {
    if !server_is_ours() {
        return;
    }
    fixture::on_a_restarted_member(|member, token| {
        let invalid = Err((Code::Unauthenticated, INVALID.to_owned()));
        assert_eq!(member.get("a", Some(token)), invalid);
        let ann = member.login("ann", "ann");
        assert_eq!(member.get("a", Some(&ann)), Ok(()));
    });
}

#[test]
fn no_secret_is_in_the_log() {
    // A real etcd logs invalid tokens, and valid ones when it deletes them.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::start(&["--log-level=debug"]);
    let token = fixture.login("ann", "ann");
    fixture.change_password("ann", "a-new-password");
    let rejected = fixture.get("a", Some(&token));
    assert_eq!(rejected, Err((Code::Unauthenticated, INVALID.to_owned())));
    fixture.try_login("ann", "a-wrong-password");
    fixture.login("ann", "a-new-password");
    let log = eventually("the failed login in the log", || {
        Some(fixture.log()).filter(|log| log.contains("invalid authentication was requested"))
    });
    for secret in ["a-new-password", "a-wrong-password", "$2a$", &token, &fixture.root] {
        assert!(!log.contains(secret), "{secret}");
    }
}
