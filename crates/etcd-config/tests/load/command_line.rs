//! The syntax of the command line.

use std::ffi::OsString;

use etcd_config::without_passwords;
use expect_test::{Expect, expect};

use crate::{load, outcome};

fn check(args: &[&str], expect: Expect) {
    expect.assert_eq(&outcome(load(args, &[])));
}

#[test]
fn all_four_flag_syntaxes_are_equivalent() {
    let expected =
        ["data-dir: \"a.etcd\"", "initial-cluster: \"a=http://localhost:2380\"", "name: \"a\""];
    let expected = expected.join("\n") + "\n";
    for args in [&["-name", "a"][..], &["--name", "a"], &["-name=a"], &["--name=a"]] {
        assert_eq!(outcome(load(args, &[])), expected, "{args:?}");
    }
}

#[test]
fn a_bare_boolean_is_true_and_does_not_take_the_next_argument() {
    check(
        &["--unsafe-no-fsync", "--pre-vote=false"],
        expect![[r#"
            pre-vote: false
            unsafe-no-fsync: true
        "#]],
    );
    check(
        &["--unsafe-no-fsync", "false"],
        expect![[r#"
            exit 1
            "false" is not a valid flag; flags begin with -- and a boolean flag takes its value after =
        "#]],
    );
    check(
        &["--pre-vote=yes"],
        expect![[r#"
            exit 2
            invalid boolean value "yes" for -pre-vote: parse error; write true or false
        "#]],
    );
}

#[test]
fn a_command_line_is_shown_without_passwords() {
    let check = |args: &[&str], expected: &[&str]| {
        let args = args.iter().map(OsString::from);
        assert_eq!(without_passwords(args), expected);
    };
    check(
        &[
            "etcd",
            "--discovery-password=a=b",
            "-discovery-password",
            "-x",
            "--name",
            "n",
            "--pre-vote",
        ],
        &[
            "etcd",
            "--discovery-password=***",
            "-discovery-password",
            "***",
            "--name",
            "n",
            "--pre-vote",
        ],
    );
    check(
        &[
            "etcd",
            "--discovery-user=me:secret",
            "--discovery-user",
            "me:secret",
            "--discovery-user=me",
        ],
        &["etcd", "--discovery-user=me:***", "--discovery-user", "me:***", "--discovery-user=me"],
    );
    check(
        &["etcd", "--unsafe-no-fsync", "--discovery-password=", "--data-dir=a:b"],
        &["etcd", "--unsafe-no-fsync", "--discovery-password=", "--data-dir=a:b"],
    );
}

#[test]
fn a_password_in_the_user_flag_is_redacted() {
    check(
        &["--discovery-user=me:secret", "--discovery-password=another"],
        expect![[r#"
            discovery-password: "***"
            discovery-user: "me:***"
        "#]],
    );
}

#[test]
fn the_last_value_of_a_repeated_flag_wins() {
    check(
        &["--snapshot-count=1", "--snapshot-count=0x10"],
        expect![[r#"
            snapshot-count: 16
        "#]],
    );
}

#[test]
fn invalid_arguments_are_reported_together() {
    check(
        &[
            "--snapshot-count=-1",
            "--max-concurrent-streams",
            "4294967296",
            "--corrupt-check-time=5",
            "--quota-backend-bytes=big",
            "--listen-peer-urls=10.0.0.1:2380",
            "--initial-cluster-state=old",
            "--v2-deprecation=never",
            "--feature-gates=Nope=true",
            "--dta-dir",
            "x",
            "--experimental-compact-hash-check-time=1m",
            "--discovery=x",
            "---x",
            "--name",
        ],
        expect![[r#"
            exit 2
            invalid value "-1" for flag -snapshot-count: parse error; write a whole number from 0
            invalid value "4294967296" for flag -max-concurrent-streams: strconv.ParseUint: parsing "4294967296": value out of range; write a whole number from 0 to 4294967295
            invalid value "5" for flag -corrupt-check-time: parse error; write a number with a unit, such as 500ms, 5s or 1h30m
            invalid value "big" for flag -quota-backend-bytes: parse error; write a whole number
            invalid value "10.0.0.1:2380" for flag -listen-peer-urls: parse "10.0.0.1:2380": first path segment in URL cannot contain colon; write URLs such as http://127.0.0.1:2379, separated by commas
            invalid value "old" for flag -initial-cluster-state: invalid value; write new or existing
            invalid value "never" for flag -v2-deprecation: invalid value "never"; write write-only or write-only-skip-check or write-only-drop-data or gone
            invalid value "Nope=true" for flag -feature-gates: unrecognized feature gate: Nope; write gates such as LeaseCheckpoint=true
            flag provided but not defined: -dta-dir; perhaps --data-dir is meant
            flag provided but not defined: -experimental-compact-hash-check-time; perhaps --compact-hash-check-time is meant
            flag provided but not defined: -discovery; etcd --help lists every flag
            bad flag syntax: ---x; write --name=value
            flag needs an argument: -name
        "#]],
    );
}

#[test]
fn positional_arguments_are_rejected() {
    check(
        &["member", "start"],
        expect![[r#"
            exit 1
            "member" is not a valid flag; flags begin with -- and a boolean flag takes its value after =
        "#]],
    );
    check(
        &["--", "x"],
        expect![[r#"
            exit 1
            "x" is not a valid flag; flags begin with -- and a boolean flag takes its value after =
        "#]],
    );
    check(
        &["-"],
        expect![[r#"
            exit 1
            "-" is not a valid flag; flags begin with -- and a boolean flag takes its value after =
        "#]],
    );
}

#[test]
fn help_and_version_are_returned_to_the_caller() {
    check(
        &["--help"],
        expect![[r#"
            help
        "#]],
    );
    check(
        &["--name", "a", "-h"],
        expect![[r#"
            help
        "#]],
    );
    check(
        &["--version"],
        expect![[r#"
            version
        "#]],
    );
    check(&["--version=false", "--name=default"], expect![[""]]);
    check(
        &["--nonsense", "--help"],
        expect![[r#"
            exit 2
            flag provided but not defined: -nonsense; etcd --help lists every flag
        "#]],
    );
}

#[test]
fn flags_that_etcd_dropped_are_accepted_in_any_form() {
    check(&["--force", "-snapshot=true", "--retry-interval=5s", "-vv"], expect![[""]]);
}

#[test]
fn a_usage_error_ends_with_the_usage() {
    let error = load(&["--nope"], &[]).expect_err("there is no such flag").to_string();
    assert!(error.starts_with("flag provided but not defined: -nope"), "{error}");
    assert!(error.contains("\nUsage:\n"), "{error}");
}

#[cfg(unix)]
#[test]
fn an_argument_that_is_not_utf8_is_reported() {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;

    let args = ["--name".into(), OsString::from_vec(vec![b'a', 0xff])];
    let loaded = etcd_config::ServerConfig::load(args, [], || None);
    expect![[r#"
        exit 2
        argument 2 is not UTF-8: "a\xFF"; write every argument as UTF-8 text
    "#]]
    .assert_eq(&outcome(loaded));
}

/// Checks that a flag with both values in turn means the same as with `expected` alone.
#[track_caller]
fn check_twice(flag: &str, values: [&str; 2], expected: &str) {
    let fields = |values: &[&str]| {
        let args: Vec<String> = values.iter().map(|value| format!("--{flag}={value}")).collect();
        let mut args: Vec<&str> = args.iter().map(String::as_str).collect();
        args.insert(0, "--advertise-client-urls=http://127.0.0.1:9");
        outcome(load(&args, &[]))
    };
    assert_eq!(fields(&values), fields(&[expected]), "{flag} {values:?}");
}

#[test]
fn repeated_feature_gates_add_up() {
    let check = |values, expected| check_twice("feature-gates", values, expected);
    let both = "InitialCorruptCheck=true,CompactHashCheck=true";
    check(["InitialCorruptCheck=true", "CompactHashCheck=true"], both);
    check([both, ""], both);
    check([both, "CompactHashCheck=false"], "InitialCorruptCheck=true");
    check(["PriorityRequest=false", "AllAlpha=true"], "AllAlpha=true,PriorityRequest=false");
    check(["AllAlpha=true", "PriorityRequest=false"], "AllAlpha=true,PriorityRequest=false");
    check(["AllAlpha=true", "AllAlpha=false"], "AllAlpha=true");
}

#[test]
fn a_repeated_list_of_urls_replaces_the_earlier_unless_it_is_one_of_its_urls() {
    let list = "http://127.0.0.1:1,http://127.0.0.1:2";
    for flag in [
        "listen-peer-urls",
        "listen-client-urls",
        "listen-client-http-urls",
        "listen-metrics-urls",
        "initial-advertise-peer-urls",
        "advertise-client-urls",
        "cors",
    ] {
        check_twice(flag, [list, "http://127.0.0.1:3"], "http://127.0.0.1:3");
        check_twice(flag, [list, "http://127.0.0.1:2"], list);
        check_twice(flag, [list, ""], list);
    }
    check_twice("cors", [list, "*"], "*");
    check_twice("cors", ["*", list], list);
}

#[test]
fn any_other_repeated_list_replaces_the_earlier() {
    for flag in [
        "client-cert-allowed-hostname",
        "peer-cert-allowed-cn",
        "peer-cert-allowed-hostname",
        "host-whitelist",
        "log-outputs",
    ] {
        check_twice(flag, ["a,b", "b"], "b");
    }
}
