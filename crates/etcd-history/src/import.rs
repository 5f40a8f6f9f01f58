//! The command `import`: makes keys what an export has, by undo's plan and guarded writes.

mod slips;

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error};
use etcd_console::terminal::{prompt_on_stderr, prompt_on_terminal};
use etcd_console::{Command, KEY_VALUE, Result, exit_code, run};
use etcd_proto::mvccpb::KeyValue;

use self::slips::Pruning;
use crate::export_file::reader::Export;
use crate::past::keys::Keys;
use crate::past::reader::{PastReader, Values};
use crate::undo::kubernetes::services::Past;
use crate::undo::kubernetes::{self, Findings};
use crate::undo::report::{Report, Scope};
use crate::undo::step::Step;
use crate::undo::{self, plan, room};

const ROOM_ADVICE: &str = "Compact and defragment, which discards earlier values. Or raise \
                           --quota-backend-bytes on all members, or make room if a disk is full";

/// The command is hidden so that it is not suggested in place of etcd's commands.
pub const IMPORT: Command = Command {
    name: "import",
    synopsis: "import [options] <file or -> [flags]",
    about: "Writes the keys of an export, or compares them with the cluster",
    examples: "  # Copy a prefix to another cluster, under another name
  etcdctl export --prefix /app/ | etcdctl --endpoints staging:2379 import - --dest-prefix /copy/ --yes

  # What has changed since last night's export? - is the cluster's value, + the file's
  etcdctl import last-night.jsonl --prune --dry-run --diff",
    is_hidden: true,
    group: KEY_VALUE,
    action: run!(import),
    flags: &[
        Flag::new("dest-prefix", Kind::Text, "", "write under this prefix instead of the export's"),
        Flag::new("diff", Kind::Bool, "false", "show how each value would change"),
        Flag::new("dry-run", Kind::Bool, "false", "only show what would be written"),
        exit_code::FLAG,
        Flag::new("force", Kind::Bool, "false", "go on although the command looks like a mistake"),
        Flag::new("prune", Kind::Bool, "false", "delete the keys of the prefix that the file lacks"),
        Flag::new(
            "with-leases",
            Kind::Bool,
            "false",
            "also write keys that have a lease, such as locks, if the cluster has that lease",
        ),
        Flag::new("yes", Kind::Bool, "false", "do not ask"),
    ],
    ..Command::EMPTY
};

async fn import(args: &ParsedArgs) -> Result {
    exit_code::check(args)?;
    let mut export = read(args)?;
    let is_whole = export.prefix.is_some();
    let lacks_leased_keys = export.lacks_leased_keys;
    let mut findings = Findings { doubts: std::mem::take(&mut export.doubts), notes: Vec::new() };
    findings.doubts.extend(slips::other_slash(args, &export));
    findings.doubts.extend(slips::renamed_encryption(args, &export));
    prompt_on_stderr();
    if args.raw_arguments[0] == b"-" {
        prompt_on_terminal();
    }
    let (prefix, values) = destination(args, export)?;
    let pruning = Pruning::new(&prefix, &values, lacks_leased_keys);
    let (reader, printer) = PastReader::connect(args, Keys::with_prefix(&prefix)).await?;
    print_error(&format!("Comparing the file with {}.\n", reader.keys));
    let (mut steps, others) = steps(args, &reader, values).await?;
    kubernetes::check(args, &reader, &mut steps, Past::Nowhere, &mut findings).await;
    let report = Report::new(printer, &steps, "create")?;
    if args.is_true("diff") {
        report.show_plan_with_diffs(&reader, &steps).await?;
    } else {
        report.show_plan(&steps)?;
    }
    if is_whole && others > 0 {
        print_error(&format!(
            "Keys that the file lacks are kept: {others}. --prune deletes them.\n"
        ));
    }
    undo::explain_leased(&steps);
    findings.print_notes();
    findings.doubts.extend(pruning.doubts(&steps));
    findings.doubts.extend(room::shortages(&reader, &steps, async { ROOM_ADVICE }).await?);
    let doubt = findings.doubt();
    if args.is_true("dry-run") {
        doubt.iter().for_each(|doubt| print_error(&format!("This needs --force: {doubt}.\n")));
        report.result(&steps, None)?;
        let differs = steps.iter().any(|step| step.status.is_failure());
        return if differs { exit_code::changes_found(args) } else { Ok(()) };
    }
    undo::check(args, doubt)?;
    let scope = Scope { arguments: &[prefix.into()], is_prefix: true };
    let advice = async { ROOM_ADVICE };
    let steps = undo::carry_out(args, scope, &reader, &report, steps, advice).await?;
    undo::fail_if_left(&steps, |step| step.status.is_failure())
}

fn read(args: &ParsedArgs) -> Result<Export> {
    let [name] = &args.raw_arguments[..] else {
        return Err(Failure::bad_arguments("name one file, or - for standard input"));
    };
    let path = Path::new(OsStr::from_bytes(name));
    let read = if name != b"-" {
        Export::read(File::open(path).map_err(|error| Failure::io("open", path, &error))?)
    } else if args.is_true("yes") || args.is_true("dry-run") {
        Export::read(io::stdin())
    } else {
        return Err(Failure::bad_arguments(
            "import cannot ask while it reads standard input: add --yes or --dry-run",
        ));
    };
    let name = if name == b"-" { "standard input".into() } else { path.to_string_lossy() };
    read.map_err(|Failure { status, message }| Failure {
        status,
        message: format!("nothing was written: {name}: {message}"),
    })
}

/// The keys as they are to be written, and a prefix of them all.
fn destination(args: &ParsedArgs, Export { kvs, prefix, .. }: Export) -> Result<(Bytes, Values)> {
    args.check_once(&["dest-prefix"])?;
    let entry = |kv: KeyValue| (kv.key.clone(), kv);
    let Some(prefix) = prefix else {
        let mut flags =
            [("prune", args.is_true("prune")), ("dest-prefix", args.is_set("dest-prefix"))]
                .into_iter();
        if let Some((flag, _)) = flags.find(|(_, is_given)| *is_given) {
            return Err(Failure::invalid_input(format!(
                "nothing was written: --{flag} needs the closing line of an export, which names \
                 the prefix, and the file has none"
            )));
        }
        return Ok((common_prefix(&kvs), kvs.into_iter().map(entry).collect()));
    };
    if !args.is_set("dest-prefix") {
        return Ok((prefix, kvs.into_iter().map(entry).collect()));
    }
    let given = Bytes::from(args.text("dest-prefix"));
    // An unset variable of a script would otherwise make --prune delete all other keys of the cluster.
    if given.is_empty() {
        return Err(Failure::bad_arguments("--dest-prefix is empty"));
    }
    let rename =
        |kv: KeyValue| KeyValue { key: [&given, &kv.key[prefix.len()..]].concat().into(), ..kv };
    let values = kvs.into_iter().map(rename).map(entry).collect();
    Ok((given, values))
}

/// The start that sorted keys share, as far as a command line can name it.
fn common_prefix(kvs: &[KeyValue]) -> Bytes {
    let (Some(first), Some(last)) = (kvs.first(), kvs.last()) else { return Bytes::new() };
    let pairs = first.key.iter().zip(&last.key);
    first.key.slice(..pairs.take_while(|(one, other)| one == other && **one != 0).count())
}

/// The plan, and the number of further keys that `--prune` would delete.
async fn steps(args: &ParsedArgs, reader: &PastReader, values: Values) -> Result<(Vec<Step>, u64)> {
    let prunes = args.is_true("prune");
    let has_leases = args.is_true("with-leases");
    let mut others = 0;
    let is_wanted = |step: &Step| {
        let is_wanted = prunes || step.target.is_some();
        others += u64::from(!is_wanted && (has_leases || !step.is_leased));
        is_wanted
    };
    let (mut steps, _) = plan::to_values(reader, values, is_wanted).await?;
    plan::check_leases(&reader.client, &mut steps, has_leases).await?;
    Ok((steps, others))
}
