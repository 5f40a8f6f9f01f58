//! Kills a program at a chosen step of its work on the files.

use etcd_tests::{Fixture, preloaded};
use std::path::Path;

/// A preloaded library that counts renames, from 1.
pub(crate) struct Kills {
    library: String,
}

/// The variables for a program.
pub(crate) type Environment = Vec<(String, String)>;

impl Kills {
    pub(crate) fn build(fixture: &Fixture) -> Kills {
        Kills::build_in(fixture.home())
    }

    pub(crate) fn build_in(directory: &Path) -> Kills {
        let library = directory.join("kill.so").display().to_string();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/moving/kill_at_rename.c");
        preloaded::compile(Path::new(source), Path::new(&library), &[]);
        Kills { library }
    }

    pub(crate) fn before_rename(&self, number: i32) -> Environment {
        vec![
            ("LD_PRELOAD".to_owned(), self.library.clone()),
            ("KILL_AT_RENAME".to_owned(), number.to_string()),
        ]
    }

    pub(crate) fn after_rename(&self, number: i32) -> Environment {
        self.before_rename(-number)
    }
}
