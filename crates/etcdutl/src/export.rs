//! The command `export`.

use std::path::Path;

use etcd_cli::{Failure, ParsedArgs};

use crate::{arguments, log};

/// Writes this server's data as an etcd data directory.
pub(crate) fn export(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (paths, version) = (arguments::data_paths(parsed), arguments::target_version(parsed)?);
    let target = parsed.text("to");
    let member = Some(parsed.text("member")).filter(|text| !text.is_empty());
    let done = etcd_migration::export_for(&paths, Path::new(&target), member.as_deref(), version)?;
    if paths.wal_dir.is_some() && member.is_some() {
        log::warn(
            "etcd empties a --wal-dir without a WAL: on another host, copy member/wal/* there first",
            &[],
        );
    }
    let id = done.identity.member;
    let name = done.members.iter().find(|member| member.id == id);
    let name = name.map_or("a removed member", |member| &member.name);
    let (term, index) = (done.position.term, done.position.index);
    Ok(format!("{target}: {name} ({id}) up to term {term}, index {index}\n"))
}
