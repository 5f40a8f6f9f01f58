//! etcd-x509 accepts and rejects the same chains as Go's `crypto/x509` (`go/x509_cases`).

use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_tests::golang;
use etcd_x509::{Certificate, Error, Role, verify_chain, verify_hostname};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| golang::build("./x509_cases", "x509-cases"));

fn cases(kind: &str) -> Vec<Value> {
    let output = Command::new(&*PROGRAM).arg(kind).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8(output.stdout).expect("text");
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn verify(case: &Value) -> Result<(), Error> {
    let chain = case["chain"].as_array().expect("a list").iter().map(|der| {
        Certificate::parse(&BASE64_STANDARD.decode(der.as_str().expect("text")).expect("base64"))
    });
    let chain = chain.collect::<Result<Vec<_>, _>>()?;
    let (presented, trusted) = chain.split_at(chain.len() - 1);
    let host = case["host"].as_str().expect("text");
    let role = if host.is_empty() { Role::Client } else { Role::Server };
    verify_chain(
        &chain[0],
        &presented[1..],
        trusted,
        role,
        case["now"].as_i64().expect("seconds"),
    )?;
    if host.is_empty() { Ok(()) } else { verify_hostname(&chain[0], host) }
}

/// Compares the verdicts. If both reject, `is_same` compares our error with Go's.
fn check(cases: &[Value], is_same: fn(&str, &str) -> bool) {
    let (mut accepted, mut rejected, mut differences) = (0, 0, String::new());
    for case in cases {
        match (verify(case), case["error"].as_str()) {
            (Ok(()), None) => accepted += 1,
            (Err(ours), Some(go)) if is_same(&ours.to_string(), go) => rejected += 1,
            (ours, go) => {
                differences +=
                    &format!("{} {}: {ours:?}, Go: {go:?}\n", case["name"], case["host"]);
            }
        }
    }
    assert!(differences.is_empty(), "{differences}");
    assert!(accepted > 50 && rejected > 50, "both accept {accepted} and reject {rejected}");
}

#[test]
fn each_rule_has_the_verdict_and_the_text_of_go() {
    check(&cases("rules"), |ours, go| {
        // Go's details after these parts are worded differently here.
        let ends = ["unknown authority", "excluded by constraint", "no valid chains built"];
        let end = ends.iter().find_map(|end| Some(go.find(end)? + end.len()));
        ours.starts_with(&go[..end.unwrap_or(go.len())])
    });
}

#[test]
fn a_chain_with_any_changed_byte_has_the_verdict_of_go() {
    check(&cases("mutations"), |_, _| true);
}

#[test]
fn the_chains_of_pkits_have_the_verdict_of_go() {
    let cases = cases("pkits");
    assert!(!cases.is_empty(), "Go is installed without its test data");
    check(&cases, |_, _| true);
}
