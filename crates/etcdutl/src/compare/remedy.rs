//! The commands that make a member serve one copy of the data.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use etcd_cli::shell_word;
use etcd_migration::DataPaths;

use crate::settings::Settings;

pub(crate) enum Remedy {
    /// The arguments of `member restore`.
    Restore(Vec<String>),
    /// A salvage, and a restore of its result.
    Salvage(DataPaths),
    /// Only for the member's own, intact data.
    Force,
}

impl Remedy {
    pub(crate) fn restore(path: &Path) -> Remedy {
        Remedy::Restore(vec![path.display().to_string()])
    }

    /// The end of a sentence, and each command on a line of its own.
    pub(crate) fn steps(&self, settings: &Settings) -> String {
        let words = match self {
            Remedy::Force => "member force-new-cluster".to_owned(),
            Remedy::Restore(arguments) => {
                let words = arguments.iter().map(|it| shell_word(it.as_bytes()));
                format!("member restore {}", Vec::from_iter(words).join(" "))
            }
            Remedy::Salvage(DataPaths { data_dir, wal_dir }) => {
                let word = |path: &Path| shell_word(path.as_os_str().as_bytes());
                let wal_dir = wal_dir.as_ref().map(|it| format!(" --wal-dir {}", word(it)));
                let file = unused_file();
                return format!(
                    "run this here, and read what is lost:\n  etcdutl salvage {}{} --to {file}\nThen {}",
                    word(data_dir),
                    wal_dir.unwrap_or_default(),
                    Remedy::restore(Path::new(&file)).steps(settings)
                );
            }
        };
        format!("stop all members, and run here:\n  {}", settings.command_and_start(&words))
    }
}

/// A salvage replaces no file, and the restore after it would take the one of an earlier day.
fn unused_file() -> String {
    let (mut name, mut number) = ("salvaged.db".to_owned(), 1);
    while Path::new(&name).exists() {
        number += 1;
        name = format!("salvaged-{number}.db");
    }
    name
}
