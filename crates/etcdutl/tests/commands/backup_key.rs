//! `preflight` reports an archive without a key.

use crate::program::{etcdutl, fixture_dir, restore_two};

#[test]
fn without_a_key_file_a_directory_gets_a_note_and_a_bucket_fails() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    let report = |flags: &str| {
        let output = etcdutl(directory.path(), &format!("preflight -- --data-dir=d{flags}"));
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        let failures = text.lines().filter(|line| line.starts_with("FAIL")).count();
        (text.contains("note  whoever reads the backup"), failures)
    };
    let (has_note, failures) = report("");
    assert!(!has_note);
    assert_eq!(report(" --backup-url=/archive"), (true, failures));
    assert_eq!(report(" --backup-url=/archive --backup-key-file=key"), (false, failures));
    assert_eq!(report(" --backup-url=file:///archive"), (true, failures));
    assert_eq!(report(" --backup-url=s3://bucket/prod"), (false, failures + 1));
    assert_eq!(report(" --backup-url=s3://bucket/prod --backup-key-file=key"), (false, failures));
}
