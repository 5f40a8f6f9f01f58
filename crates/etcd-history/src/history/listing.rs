//! Prints the pages of a history as they arrive. Only a table waits for the last one.

use etcd_cli::{Format, printable_json, table, time};
use etcd_console::Result;
use etcd_console::output::json::Json as _;
use etcd_console::output::{Printer, escape, lease_id, unsupported, word};
use etcd_console::terminal::print;
use etcd_proto::historypb::{Change, ChangesResponse, Gap};
use prost::Message as _;

use super::diff;

const COLUMNS: [&str; 6] = ["revision", "time", "who", "from", "change", "key"];
const UNKNOWN: &str = "-";

pub(super) struct Listing {
    printer: Printer,
    has_diff: bool,
    rows: Vec<Vec<String>>,
    /// In JSON they follow the changes.
    gaps: Vec<String>,
    /// What comes before the next change in JSON; `None` before the first page.
    separator: Option<&'static str>,
}

impl Listing {
    pub(super) fn new(printer: Printer, has_diff: bool) -> Result<Listing> {
        if printer.format == Format::Fields {
            return Err(unsupported("fields"));
        }
        Ok(Listing { printer, has_diff, rows: Vec::new(), gaps: Vec::new(), separator: None })
    }

    pub(super) fn add(&mut self, page: ChangesResponse) -> Result {
        match self.printer.format {
            Format::Json => return print(self.json(&page)),
            Format::Protobuf => return print(page.encode_length_delimited_to_vec()),
            _ => {}
        }
        let mut text = String::new();
        if let Some(Gap { first_revision, last_revision, reason }) = &page.gap {
            let revisions = format!("{first_revision}-{last_revision}");
            let row = [
                &revisions,
                UNKNOWN,
                UNKNOWN,
                UNKNOWN,
                "UNKNOWN",
                &format!("({})", escape(reason.as_bytes())),
            ];
            self.add_row(row, &mut text);
        }
        for change in &page.changes {
            let [revision, time, who, from] = describe(change);
            for event in &change.events {
                let key = self.printer.word(event.kv.as_ref().map_or(&[], |kv| &kv.key));
                self.add_row(
                    [&revision, &time, &who, &from, event.r#type().as_str_name(), &key],
                    &mut text,
                );
                if self.has_diff {
                    for (sign, line) in diff::of_change(self.printer, event) {
                        self.add_row(["", "", "", "", sign, &line], &mut text);
                    }
                }
            }
        }
        print(text)
    }

    pub(super) fn finish(self) -> Result {
        match self.printer.format {
            Format::Json => print(format!("],\"gaps\":[{}]}}\n", self.gaps.join(","))),
            Format::Table => print(table(&COLUMNS, &self.rows)),
            _ => Ok(()),
        }
    }

    fn add_row(&mut self, row: [&str; COLUMNS.len()], text: &mut String) {
        match (self.printer.format, row) {
            (Format::Table, _) => self.rows.push(row.map(str::to_owned).into()),
            (_, ["", .., sign, line]) => *text += &diff::coloured(sign, line),
            _ => *text += &(row.join(", ") + "\n"),
        }
    }

    fn json(&mut self, page: &ChangesResponse) -> String {
        let mut text = String::new();
        let separator = self.separator.get_or_insert_with(|| {
            text = format!("{{\"header\":{},\"changes\":[", page.header.json());
            ""
        });
        for change in &page.changes {
            text.extend([std::mem::replace(separator, ","), &printable_json(&change.json())]);
        }
        self.gaps.extend(page.gap.as_ref().map(|gap| printable_json(&gap.json())));
        text
    }
}

/// The cells that the events of a revision share.
pub fn describe(change: &Change) -> [String; 4] {
    let author = change.author.clone().unwrap_or_default();
    let name = |name: &str| (!name.is_empty()).then(|| word(name));
    let lease = |id, end| (id != 0).then(|| format!("(lease {} {end})", lease_id(id)));
    let who = [
        name(&author.user),
        name(&author.certificate).map(|name| format!("(certificate {name})")),
        lease(author.revoked_lease, "revoked"),
        lease(author.expired_lease, "expired"),
    ];
    let who = who.into_iter().flatten().reduce(|all, next| format!("{all} {next}"));
    let time = (change.time_micros != 0).then(|| time::format(change.time_micros));
    [Some(change.revision.to_string()), time, who, name(&author.address)]
        .map(|cell| cell.unwrap_or_else(|| UNKNOWN.to_owned()))
}
