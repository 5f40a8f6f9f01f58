//! A flag whose hyphens a document has turned into a dash is never taken for a key.

use etcd_tests::{Etcdctl, Fixture};

#[test]
fn a_flag_with_a_pasted_dash_is_refused_and_other_dashes_are_data() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    etcdctl.succeed(&["put", "/other", "—anonymous"]);
    etcdctl.succeed(&["put", "--", "/value", "—lease"]);
    for flag in ["—prefix", "–-prefix", "−−prefix=true", "\u{200b}--prefix", "—prefx"] {
        let error = etcdctl.fail(&["del", "/app/", flag]);
        assert!(error.contains("looks like a flag"), "{error}");
    }
    assert!(etcdctl.fail(&["put", "/other", "—ignore-value"]).contains("looks like a flag"));
    let txn = etcdctl.run(&["txn"], "\ndel /app/ —prefix\n\n\n");
    assert!(!txn.status.success(), "{txn:?}");
    assert_eq!(etcdctl.succeed(&["get", "--prefix", "/"]), "/other\n—anonymous\n/value\n—lease\n");
    assert_eq!(etcdctl.succeed(&["del", "--range", "--", "/p", "—prefix"]), "1\n");
}
