//! The command `export`.

use std::path::{Path, PathBuf};

use etcd_cli::{Failure, ParsedArgs};
use etcd_migration::DataPaths;

/// Writes this server's data as an etcd data directory.
pub(crate) fn export(parsed: &ParsedArgs) -> Result<String, Failure> {
    let text = |name: &str| Some(parsed.text(name)).filter(|text| !text.is_empty());
    let paths = DataPaths {
        data_dir: parsed.text("data-dir").into(),
        wal_dir: text("wal-dir").map(PathBuf::from),
    };
    let target = parsed.text("to");
    let member = text("member");
    let done = etcd_migration::export(&paths, Path::new(&target), member.as_deref())?;
    let id = done.identity.member;
    let name = done.members.iter().find(|member| member.id == id);
    let name = name.map_or("a removed member", |member| &member.name);
    let (term, index) = (done.position.term, done.position.index);
    Ok(format!("{target}: {name} ({id}) up to term {term}, index {index}\n"))
}
