//! `member restore --manifest` writes only where it knows the member's data to be.

use std::fs;

use crate::program::{assert_fails, fixture_dir, succeed};

#[test]
fn a_directory_that_the_manifest_does_not_show_must_be_named() {
    let from_pod = "valueFrom: {fieldRef: {fieldPath: spec.nodeName}}";
    for (flag, variable, mount) in [
        ("--data-dir=/data/$(NODE)", "NODE", ""),
        ("--name=a", "ETCD_DATA_DIR", ""),
        ("--data-dir=/data", "NODE", "subPathExpr: $(NODE)"),
        ("--data-dir=inside", "NODE", ""),
    ] {
        let directory = fixture_dir();
        let home = directory.path();
        let pod = format!(
            "spec:
  containers:
    - command: [etcd, {flag}]
      env: [{{name: {variable}, {from_pod}}}]
      volumeMounts: [{{name: data, mountPath: /data, {mount}}}]
  volumes: [{{name: data, hostPath: {{path: {}/volume}}}}]",
            home.display()
        );
        fs::write(home.join("pod.yaml"), pod).expect("a file");
        let restore = "member restore new.db --manifest pod.yaml";
        assert_fails(home, restore, "End this command with -- --data-dir DIR");
        assert!(!home.join("volume").exists());
        succeed(home, &format!("{restore} -- --data-dir volume/node"));
        assert!(home.join("volume/node/member/snap/db").is_file());
    }
}
