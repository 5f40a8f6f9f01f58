//! The command `kube get`: prints objects as kubectl does, from any revision or a snapshot.

use std::path::PathBuf;

use etcd_cli::{Failure, Format, ParsedArgs, print_error, printable_json};
use etcd_console::output::{unsupported, word};
use etcd_console::terminal::{print, prompt_on_stderr};
use etcd_console::{Command, Result, environment, run};
use etcd_kube::Object;

use super::selection::{self, Selection};
use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::moment;
use crate::past::reader::{PastReader, Values, is_lost, is_withheld};
use crate::past::snapshot_file;
use crate::past::tenant;
use crate::undo::plan;

pub(super) const GET: Command = Command {
    name: "get",
    synopsis: "get <TYPE[/NAME]> [options] [flags]",
    about: "Prints objects as YAML, as they are or as they were",
    examples: "  # Get a deleted ConfigMap back
  etcdctl kube get cm/settings -n prod --at 10m | kubectl create -f -

  # All Deployments in a snapshot, which may be etcd's
  etcdctl kube get deploy -A --from-snapshot backup.db",
    action: run!(get),
    flags: &[
        selection::ALL_NAMESPACES,
        moment::AT,
        selection::PREFIX,
        moment::FROM_SNAPSHOT,
        selection::NAMESPACE,
        moment::REV,
        tenant::FLAG,
    ],
    ..Command::EMPTY
};

enum Source {
    Snapshot(PathBuf),
    Cluster { reader: Box<PastReader>, revision: i64 },
}

async fn get(args: &ParsedArgs) -> Result {
    let mut selection = Selection::of(args)?;
    if selection.word.is_none() {
        return Err(Failure::bad_arguments(
            "name a type such as `deploy`, or one object such as `deploy/web`",
        ));
    }
    let format = environment::apply(args)?.text("write-out");
    let encode = match Format::parse(&format)? {
        Format::Simple => Object::into_yaml,
        Format::Json => |object: Object| printable_json(&object.into_json()) + "\n",
        _ => return Err(unsupported(&format)),
    };
    let mut source = Source::open(args, selection.keys()).await?;
    if selection.needs_definitions() {
        selection.define(&source.read(selection.keys()).await?.1)?;
    }
    let keys = selection.keys();
    let (revision, values) = source.read(keys.clone()).await?;
    let (mut objects, failures) = decode(&selection, &values);
    if values.is_empty() {
        let absence = format!("nothing is stored at revision {revision} under {keys}");
        if selection.name.is_some() {
            return Err(Failure::error(format!(
                "{absence}. If it was deleted, `etcdctl kube history --deleted` tells when"
            )));
        }
        print_error(&format!("The list is empty: {absence}.\n"));
    }
    let output = if selection.name.is_some() { objects.pop() } else { Some(Object::list(objects)) };
    print(output.map(encode).unwrap_or_default())?;
    match &failures[..] {
        [] => Ok(()),
        [only] => Err(Failure::error(only)),
        _ => Err(Failure::error(format!(
            "{} objects are left out:\n{}",
            failures.len(),
            failures.join("\n")
        ))),
    }
}

/// The objects, and a sentence on each value that cannot be decoded.
fn decode(selection: &Selection, values: &Values) -> (Vec<Object>, Vec<String>) {
    let mut objects = Vec::new();
    let mut failures = Vec::new();
    for (key, kv) in values {
        let name = || selection.place(key).map_or_else(|| word(key), |place| place.to_string());
        match Object::decode(&kv.value) {
            Ok(object) => objects.push(object.into_served(kv.mod_revision)),
            Err(_) if is_withheld(kv) => failures.push(format!(
                "{} is withheld: it was plain, and its resource is encrypted now",
                name()
            )),
            Err(_) if is_lost(kv) => failures.push(format!("{} is damaged", name())),
            Err(error) => failures.push(format!("{} is {error}", name())),
        }
    }
    (objects, failures)
}

impl Source {
    async fn open(args: &ParsedArgs, keys: Keys) -> Result<Source> {
        let at = moment::check(args)?;
        if args.is_set("from-snapshot") {
            return Ok(Source::Snapshot(args.text("from-snapshot").into()));
        }
        prompt_on_stderr();
        let (reader, _) = PastReader::connect(args, keys).await?;
        let revision = moment::revision(args, &reader, at).await?;
        Ok(Source::Cluster { reader: Box::new(reader), revision })
    }

    /// Also returns the revision that it has read.
    async fn read(&mut self, keys: Keys) -> Result<(i64, Values)> {
        match self {
            Source::Snapshot(path) => snapshot_file::read(path, &keys, Memory::BOUNDED),
            Source::Cluster { reader, revision } => {
                reader.keys = keys;
                Ok((*revision, plan::values_at(reader, *revision).await?))
            }
        }
    }
}
