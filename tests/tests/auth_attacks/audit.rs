//! Every call that is denied has its line in the audit log, and no line has a secret.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;

use super::calls::Calls;
use super::fixture::Fixture;
use crate::audit::lines;

/// `access_matches_the_security_doc` fails unless `Calls::all` has every method.
#[test]
fn every_method_is_audited_with_its_user_and_its_denial() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let path = home.path().join("audit.log");
    let flag = format!("--audit-log={}", path.display());
    let fixture = Fixture::start(&[&flag, "--audit-events=reads,writes,admin,logins"]);
    fixture.change_password("ann", "a-new-password");
    fixture.try_login("ann", "a-wrong-password");
    let token = fixture.login("poor", "poor");
    for (name, result) in fixture.block_on(Calls::new(&fixture.channel, Some(&token)).all()) {
        let is_denied = result.is_err_and(|(_, text)| text.contains("permission denied"));
        eventually(name, || {
            lines(&path).into_iter().find(|line| {
                name.split(' ').any(|word| line["operation"] == word)
                    && line["user"] == "poor"
                    && (line["denied"] == true) == is_denied
            })
        });
    }
    let is_login = |line: &serde_json::Value| line["operation"] == "Authenticate";
    assert!(
        lines(&path).iter().any(|it| is_login(it) && it["name"] == "ann" && it["denied"] == true)
    );
    let text = std::fs::read_to_string(&path).expect("the log");
    for secret in ["a-new-password", "a-wrong-password", "$2a$", &token, &fixture.root] {
        assert!(!text.contains(secret), "{secret}");
    }
}
