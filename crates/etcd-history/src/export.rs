//! The command `export`: prints the keys of a prefix at one revision.

use std::path::Path;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error, quote};
use etcd_console::terminal::prompt_on_stderr;
use etcd_console::{Command, KEY_VALUE, Result, run};
use etcd_proto::mvccpb::KeyValue;

use crate::export_file::writer::Writer;
use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::moment;
use crate::past::reader::{PastReader, Values, detach, is_lost};
use crate::past::snapshot_file;
use crate::past::tenant;
use crate::past::time::GivenTime;

/// The command is hidden so that it is not suggested in place of etcd's commands.
pub const EXPORT: Command = Command {
    name: "export",
    synopsis: "export --prefix <prefix> [options] [flags]",
    about: "Prints the keys of a prefix as JSON lines, to keep or to copy",
    examples: "  # Copy a prefix to another cluster
  etcdctl export --prefix /app/ > app.jsonl
  etcdctl --endpoints staging:2379 import app.jsonl

  # All keys as they were yesterday
  etcdctl export --prefix '' --at yesterday",
    is_hidden: true,
    group: KEY_VALUE,
    action: run!(export),
    flags: &[
        moment::AT,
        moment::FROM_SNAPSHOT,
        Flag::new("prefix", Kind::Bool, "false", "export all keys with this prefix"),
        moment::REV,
        tenant::FLAG,
        Flag::new(
            "with-leases",
            Kind::Bool,
            "false",
            "also export keys that have a lease, such as locks",
        ),
    ],
    ..Command::EMPTY
};

/// Prints keys, and counts them.
struct Output {
    writer: Writer,
    has_leases: bool,
    exported: u64,
    left_out: u64,
}

async fn export(args: &ParsedArgs) -> Result {
    let ([prefix], true) = (&args.raw_arguments[..], args.is_true("prefix")) else {
        return Err(Failure::bad_arguments(
            "name one prefix, as in `export --prefix /app/`. --prefix '' exports all keys",
        ));
    };
    let at = moment::check(args)?;
    let keys = Keys::with_prefix(prefix);
    let has_leases = args.is_true("with-leases");
    let mut output =
        Output { writer: Writer::open(has_leases)?, has_leases, exported: 0, left_out: 0 };
    let revision = if args.is_set("from-snapshot") {
        let path = args.text("from-snapshot");
        let (revision, values) = snapshot_file::read(Path::new(&path), &keys, Memory::BOUNDED)?;
        values.values().try_for_each(|kv| output.add(kv))?;
        revision
    } else {
        from_cluster(args, keys, at, &mut output).await?
    };
    let Output { writer, exported, left_out, .. } = output;
    writer.close(prefix)?;
    let leased = match left_out {
        0 => String::new(),
        _ => format!(", {left_out} with a lease left out (--with-leases exports them)"),
    };
    print_error(&format!("{exported} exported at revision {revision}{leased}\n"));
    Ok(())
}

/// Returns the revision that it has read.
async fn from_cluster(
    args: &ParsedArgs,
    keys: Keys,
    at: Option<GivenTime>,
    output: &mut Output,
) -> Result<i64> {
    prompt_on_stderr();
    let (mut reader, _) = PastReader::connect(args, keys).await?;
    reader.memory = Memory::BOUNDED;
    let revision = moment::revision(args, &reader, at).await?;
    let mut lost = Values::new();
    let add = |kv: KeyValue| {
        if !is_lost(&kv) {
            return output.add(&kv);
        }
        let kv = detach(kv);
        lost.insert(kv.key.clone(), kv);
        Ok(())
    };
    if !reader.scan(revision, add).await? {
        return Err(Failure::error(format!(
            "the export is incomplete: revision {revision} is compacted, and in no archive of the \
             member. Export a later revision, or use --from-snapshot"
        )));
    }
    reader.recover_lost(&mut lost, revision).await;
    lost.values().filter(|kv| !is_lost(kv)).try_for_each(|kv| output.add(kv))?;
    lost.retain(|_, kv| is_lost(kv));
    let Some(first) = lost.keys().next() else { return Ok(revision) };
    output.writer.flush()?;
    Err(Failure::error(format!(
        "the export has no closing line, since it lacks damaged or withheld values: {} in all, first {}",
        lost.len(),
        quote(first)
    )))
}

impl Output {
    fn add(&mut self, kv: &KeyValue) -> Result {
        if kv.lease != 0 && !self.has_leases {
            self.left_out += 1;
            return Ok(());
        }
        self.exported += 1;
        self.writer.add(kv)
    }
}
