//! The command `kube history`: shows each change of objects as a diff, with its field manager.

use etcd_cli::{Flag, Format, Kind, ParsedArgs, print_error};
use etcd_console::output::{escape, unsupported};
use etcd_console::terminal::print;
use etcd_console::{Command, Result, environment, run};
use etcd_kube::Comparison;
use etcd_proto::historypb::{Change, ChangesResponse, Gap};
use etcd_proto::mvccpb::Event;
use etcd_proto::mvccpb::event::EventType;

use super::selection::{self, Selection};
use crate::history::pages::{self, Detail, Start};
use crate::history::{diff, listing};
use crate::past::reader::PastReader;
use crate::past::tenant;

pub(super) const HISTORY: Command = Command {
    name: "history",
    synopsis: "history [TYPE[/NAME]] [options] [flags]",
    about: "Shows each change of objects as a diff, with its field manager",
    description: "Shows each change of objects as a diff, with its field manager. The data of Secrets are hidden.\n\
                  Without a TYPE, it shows all objects except Events and Leases.\n\
                  The columns are the revision, the time, the field manager, the kind of change, and the object.",
    examples: "  etcdctl kube history deploy/web -n prod --since 1d
  etcdctl kube history -n prod --deleted --since 1h",
    action: run!(history),
    flags: &[
        selection::ALL_NAMESPACES,
        Flag::new("deleted", Kind::Bool, "false", "show only what was deleted"),
        selection::PREFIX,
        selection::NAMESPACE,
        pages::REV,
        pages::SINCE,
        Flag::new("status", Kind::Bool, "false", "also show changes of the status alone"),
        tenant::FLAG,
    ],
    ..Command::EMPTY
};

struct Listing<'s> {
    selection: &'s Selection,
    has_only_deletions: bool,
    has_status: bool,
}

async fn history(args: &ParsedArgs) -> Result {
    let mut selection = Selection::of(args)?;
    let since = pages::since(args)?;
    let format = environment::apply(args)?.text("write-out");
    if Format::parse(&format)? != Format::Simple {
        return Err(unsupported(&format));
    }
    let (mut reader, _) = PastReader::connect(args, selection.keys()).await?;
    let start = Start::of(args, &reader, since).await?;
    if selection.needs_definitions() {
        // A definition that was deleted since the start still names its objects.
        let before = (start.revision - 1).clamp(1, reader.current).max(reader.first_revision);
        let mut definitions = reader.all_values(before).await?.unwrap_or_default();
        definitions.extend(reader.all_values(reader.current).await?.unwrap_or_default());
        selection.define(&definitions)?;
        reader.keys = selection.keys();
    }
    let listing = Listing {
        selection: &selection,
        has_only_deletions: args.is_true("deleted"),
        has_status: args.is_true("status"),
    };
    let detail = if listing.has_only_deletions { Detail::Keys } else { Detail::BothValues };
    let mut is_empty = true;
    let show = |page| {
        let text = listing.page(&page);
        is_empty &= text.is_empty();
        print(text)
    };
    pages::read(&reader, start, detail, |key| selection.place(key).is_some(), show).await?;
    if is_empty {
        print_error(&format!("There is no such change under {}.\n", reader.keys));
    }
    Ok(())
}

impl Listing<'_> {
    fn page(&self, page: &ChangesResponse) -> String {
        let mut text = String::new();
        if let Some(Gap { first_revision, last_revision, reason }) = &page.gap {
            let reason = escape(reason.as_bytes());
            text += &format!("{first_revision}-{last_revision}, -, -, unknown, ({reason})\n");
        }
        for change in &page.changes {
            text.extend(change.events.iter().filter_map(|event| self.event(change, event)));
        }
        text
    }

    /// The line of an event and its diff; `None` if it is left out.
    fn event(&self, change: &Change, event: &Event) -> Option<String> {
        let kv = event.kv.as_ref()?;
        let place = self.selection.place(&kv.key)?;
        let [revision, time, ..] = listing::describe(change);
        let line = |manager: &str, action: &str| {
            let manager = if manager.is_empty() { "-" } else { manager };
            format!("{revision}, {time}, {manager}, {action}, {place}\n")
        };
        if event.r#type() == EventType::Delete {
            return Some(line("", "deleted"));
        }
        if self.has_only_deletions {
            return None;
        }
        let action = if kv.version == 1 { "created" } else { "changed" };
        if let Some(unknown) = diff::unknown_value(event) {
            return Some(line("", action) + &diff::render([unknown]));
        }
        let [old, new] = diff::values(event);
        let Some(comparison) = Comparison::new(old, new) else { return Some(line("", action)) };
        if comparison.is_status_only && !self.has_status {
            return None;
        }
        if comparison.starts_deletion() {
            return Some(line("", "terminating"));
        }
        let line = line(&diff::managers(&comparison), action);
        // In a list of many objects, whole ones would bury the changes.
        let has_diff = old.is_some() || self.selection.name.is_some();
        Some(if has_diff { line + &diff::render(diff::of_objects(comparison)) } else { line })
    }
}
