//! Tests of reloads.

use std::fs;
use std::path::PathBuf;

use super::*;

/// A configuration of one file whose text must be a number.
struct Fixture {
    _directory: tempfile::TempDir,
    file: PathBuf,
    config: Arc<ReloadingConfig<usize>>,
}

fn number(_: &Tls, _: &Paths, contents: &FileContents) -> Result<usize, Error> {
    let text = contents.authorities().unwrap_or_default();
    match str::from_utf8(text).ok().and_then(|text| text.parse().ok()) {
        Some(number) => Ok(number),
        None => Err(Error::TlsSettings(format!("{} bytes are no number", text.len()))),
    }
}

impl Fixture {
    fn new(text: &str) -> Fixture {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("file");
        fs::write(&file, text).expect("written");
        let paths = Paths { identity: None, authorities: Some(file.clone()) };
        let config = ReloadingConfig::start(Tls::default(), paths, number).expect("a number");
        Fixture { _directory: directory, file, config }
    }

    fn reload(&self) -> (usize, Outcome) {
        let (config, outcome) = self.config.reload();
        (*config, outcome)
    }
}

#[test]
fn a_changed_file_is_reloaded_once() {
    let fixture = Fixture::new("1");
    assert_eq!(fixture.reload(), (1, Outcome::Unchanged));
    fs::write(&fixture.file, "2").expect("written");
    assert_eq!(fixture.reload(), (2, Outcome::Reloaded));
    assert_eq!(fixture.reload(), (2, Outcome::Unchanged));
}

#[test]
fn an_unusable_file_changes_nothing_and_is_logged_once() {
    let fixture = Fixture::new("1");
    let failed = |text: &str| Outcome::Failed(text.to_owned());
    fs::write(&fixture.file, "one").expect("written");
    assert_eq!(fixture.reload(), (1, failed("3 bytes are no number")));
    assert_eq!(fixture.reload(), (1, Outcome::Unchanged));
    fs::write(&fixture.file, "three").expect("written");
    assert_eq!(fixture.reload(), (1, failed("5 bytes are no number")), "another mistake");

    fs::remove_file(&fixture.file).expect("removed");
    let (config, outcome) = fixture.reload();
    assert_eq!(config, 1);
    assert!(
        matches!(&outcome, Outcome::Failed(error) if error.contains("no such file")),
        "{outcome:?}"
    );
    assert_eq!(fixture.reload(), (1, Outcome::Unchanged));

    fs::write(&fixture.file, "1").expect("written");
    assert_eq!(fixture.reload(), (1, Outcome::Unchanged), "as it was before");
    fs::write(&fixture.file, "one").expect("written");
    assert_eq!(fixture.reload(), (1, failed("3 bytes are no number")), "broken again");
}

#[test]
fn the_authorities_are_reloaded_while_the_key_is_unusable() {
    let directory = tempfile::tempdir().expect("a directory");
    let [key, authorities] = ["key", "ca"].map(|name| directory.path().join(name));
    [&key, &authorities].iter().for_each(|file| fs::write(file, "1").expect("written"));
    let identity = Some((key.clone(), key.clone()));
    let paths = Paths { identity, authorities: Some(authorities.clone()) };
    let config = ReloadingConfig::start(Tls::default(), paths, number).expect("a number");
    fs::remove_file(key).and_then(|()| fs::write(authorities, "2")).expect("changed");
    let (config, outcome) = config.reload();
    assert_eq!(*config, 2);
    assert!(matches!(outcome, Outcome::Failed(_)), "{outcome:?}");
}

#[tokio::test]
async fn a_handshake_uses_the_current_files() {
    let fixture = Fixture::new("1");
    for number in 2..20 {
        fs::write(&fixture.file, number.to_string()).expect("written");
        assert_eq!(*fixture.config.current().await, number, "also within a tick of the clock");
    }
}
