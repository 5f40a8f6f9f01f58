//! The flags by which `export` and `kube get` choose what to read.

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error, quote, time};
use etcd_console::Result;

use crate::past::reader::PastReader;
use crate::past::tenant;
use crate::past::time::GivenTime;

pub(crate) const AT: Flag =
    Flag::new("at", Kind::Text, "", "read at this age (10m) or time ('2026-12-28 09:41')");
pub(crate) const FROM_SNAPSHOT: Flag =
    Flag::new("from-snapshot", Kind::Text, "", "read this snapshot file, and no cluster");
pub(crate) const REV: Flag = Flag::new("rev", Kind::Int, "0", "read at this revision");

/// Checks the three flags, and returns the time of `--at`.
pub(crate) fn check(args: &ParsedArgs) -> Result<Option<GivenTime>> {
    let names = [AT.name, FROM_SNAPSHOT.name, REV.name];
    args.check_once(&names)?;
    tenant::check(args)?;
    if names.iter().filter(|name| args.is_set(name)).count() > 1 {
        return Err(Failure::bad_arguments("give only one of --at, --from-snapshot and --rev"));
    }
    if args.int("rev") < 0 {
        return Err(Failure::bad_arguments("--rev must not be negative"));
    }
    args.is_set("at").then(|| GivenTime::of_flag(args, "at")).transpose()
}

/// The revision of the cluster to read. It says on stderr how a time was understood.
pub(crate) async fn revision(
    args: &ParsedArgs,
    reader: &PastReader,
    at: Option<GivenTime>,
) -> Result<i64> {
    match (at, args.int("rev")) {
        (Some(at), _) => {
            let found = at.exactly(reader, "--rev").await?;
            let time = time::format(found.time_micros);
            print_error(&format!("--at {} is {time}\n", quote(args.text("at"))));
            Ok(found.revision)
        }
        (None, 0) => Ok(reader.current),
        (None, revision) => Ok(revision),
    }
}
