//! The command `export`.

use std::path::Path;

use etcd_cli::{Failure, ParsedArgs, printable};
use etcd_migration::{DataPaths, Error};

use crate::{arguments, checksum_alarm};

/// Writes this server's data as an etcd data directory.
pub(crate) fn export(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (paths, version) = (arguments::data_paths(parsed), arguments::target_version(parsed)?);
    let target = parsed.text("to");
    let member = Some(parsed.text("member")).filter(|text| !text.is_empty());
    let done = etcd_migration::export_for(&paths, Path::new(&target), member.as_deref(), version);
    let done = done.map_err(|error| match error {
        Error::UnknownMember { .. } => Failure::error(printable(&error.to_string())),
        error => error.into(),
    })?;
    let id = done.identity.member;
    let name = done.members.iter().find(|member| member.id == id);
    let name = printable(name.map_or("a removed member", |member| &member.name));
    let (term, index) = (done.position.term, done.position.index);
    let next_step = match (&paths.wal_dir, member) {
        (None, _) => String::new(),
        (Some(_), Some(_)) => {
            format!(
                "On the host of {name}, run `etcdutl rollback` with that --data-dir and its --wal-dir\n"
            )
        }
        (Some(wal_dir), None) => format!(
            "Its WAL is in {}. To stay after all, delete the export and then the files *.wal there\n",
            wal_dir.display()
        ),
    };
    let alarm = checksum_alarm::advice(&DataPaths { data_dir: target.clone().into(), ..paths });
    Ok(format!("{target}: {name} ({id}) up to term {term}, index {index}\n{next_step}{alarm}"))
}
