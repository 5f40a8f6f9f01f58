//! Runs the seed corpus and earlier findings as ordinary tests.

use std::fs;
use std::path::Path;

#[test]
fn every_seed_is_served() {
    let seeds = etcd_fuzz::seeds::seeds();
    assert!(!seeds.is_empty());
    for (_, input) in seeds {
        etcd_fuzz::run(&input);
    }
}

#[test]
fn every_finding_is_served() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("findings");
    for entry in fs::read_dir(directory).expect("the directory is there") {
        etcd_fuzz::run(&fs::read(entry.expect("an entry").path()).expect("a finding"));
    }
}

#[test]
fn inputs_survive_a_round_trip() {
    use etcd_fuzz::input::{Kind, Request, input, requests};
    let original = [
        Request { kind: Kind::Put, message: "put".into() },
        Request { kind: Kind::Command, message: "".into() },
    ];
    assert_eq!(requests(&input(&original)), original);
    assert_eq!(requests(&[0, 9, 0, 1]), [Request { kind: Kind::Range, message: "\x01".into() }]);
    assert_eq!(requests(&[0, 9]), []);
}

#[test]
fn the_seeds_of_the_parsers_are_valid() {
    use etcd_fuzz::{bolt, wal, x509};
    assert_eq!(x509::run(&x509::seed()), 3);
    assert_eq!(bolt::run(&bolt::seed()), 250);
    assert_eq!(wal::run(&wal::seed()), 2);
}
