//! `/debug/requests`: an HTML page with the recent and active requests of each trace family.

use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::Response;
use etcd_spans::{FamilySummary, Recent, RequestList, TraceEvent, TraceSnapshot};

use crate::debug::html::{Escaped, Page, TraceQuery, link};

const PATH: &str = "/debug/requests";
/// The bucket number of active requests, as in Go's `x/net/trace`.
const ACTIVE: i64 = -1;

pub(crate) async fn requests(
    State(recent): State<Recent>,
    query: Result<Query<TraceQuery>, QueryRejection>,
) -> Response {
    let query = query.map(|Query(query)| query).unwrap_or_default();
    let mut page = Page::new(PATH);
    let families = recent.families();
    write_families(&mut page, &families);
    if let Some((name, number)) = query.bucket()
        && let Some(family) = families.iter().find(|family| family.name == name)
    {
        write_bucket(&mut page, &recent, family, number, &query);
    }
    page.finish()
}

/// Writes the table of all families.
fn write_families(page: &mut Page, families: &[FamilySummary]) {
    page.add(format_args!("<table>\n<tr><th>family</th><th>active</th>"));
    for bucket in RequestList::FINISHED {
        page.add(format_args!("<th>{}</th>", Escaped(label(bucket))));
    }
    page.add(format_args!("</tr>\n"));
    for family in families {
        page.add(format_args!("<tr><td>{}</td>", Escaped(&family.name)));
        let counts = std::iter::once(family.active).chain(family.over.iter().copied());
        for (number, count) in (ACTIVE..).zip(counts) {
            let link = link(PATH, &family.name, number, &count.to_string());
            page.add(format_args!("<td class=\"n\">{link}</td>"));
        }
        page.add(format_args!("</tr>\n"));
    }
    page.add(format_args!("</table>\n"));
    if families.is_empty() {
        page.add(format_args!("<p>No request yet.</p>\n"));
    }
}

/// Writes one bucket of a family, or the latency histogram if `number` is past the last bucket.
fn write_bucket(
    page: &mut Page,
    recent: &Recent,
    family: &FamilySummary,
    number: i64,
    query: &TraceQuery,
) {
    let bucket = match usize::try_from(number).map(|number| RequestList::FINISHED.get(number)) {
        Ok(Some(bucket)) => *bucket,
        Ok(None) => return write_latencies(page, family),
        Err(_) => RequestList::Active,
    };
    let name = Escaped(&family.name);
    page.add(format_args!("<h2>{name}: {}</h2>\n", Escaped(label(bucket))));
    let (other, link_text) = match query.is_expanded() {
        true => ("", "short"),
        false => ("&amp;exp=1", "expanded"),
    };
    let times =
        link(PATH, &family.name, RequestList::FINISHED.len() as i64, "latency distribution");
    page.add(format_args!(
        "<p><a href=\"{PATH}?fam={name}&amp;b={number}{other}\">{link_text}</a>, {times}</p>\n\
         <table>\n<tr><th>when</th><th>seconds</th><th>request</th></tr>\n"
    ));
    for request in recent.requests(&family.name, bucket) {
        write_request(page, &request, query);
    }
    page.add(format_args!("</table>\n"));
}

fn write_request(page: &mut Page, request: &TraceSnapshot, query: &TraceQuery) {
    let at = humantime::format_rfc3339_micros(request.at);
    let end = match (&request.error, request.is_over) {
        (Some(error), _) => format!(" failed: {error}"),
        (None, true) => String::new(),
        (None, false) => " is under way".to_owned(),
    };
    page.add(format_args!(
        "<tr><td>{at}</td><td class=\"n\">{:.6}</td><td><b>{}</b>{}",
        request.took.as_secs_f64(),
        Escaped(&request.title),
        Escaped(end)
    ));
    if query.is_expanded() {
        write_events(page, &request.notes);
        if request.left_off > 0 {
            page.add(format_args!("<p>and {} more</p>", request.left_off));
        }
    }
    page.add(format_args!("</td></tr>\n"));
}

/// Writes the events of a trace, each with the seconds since the trace started.
pub(crate) fn write_events(page: &mut Page, notes: &[TraceEvent]) {
    page.add(format_args!("<pre>"));
    for note in notes {
        page.add(format_args!("{:12.6} {}\n", note.after.as_secs_f64(), Escaped(&note.text)));
    }
    page.add(format_args!("</pre>"));
}

/// Writes the latency histogram of a family.
fn write_latencies(page: &mut Page, family: &FamilySummary) {
    let times = &family.times;
    page.add(format_args!(
        "<h2>{}: latency distribution</h2>\n<p>{} requests, {:.6} seconds in total</p>\n\
         <table>\n<tr><th>up to seconds</th><th>requests</th></tr>\n",
        Escaped(&family.name),
        times.count,
        times.sum
    ));
    let mut before = 0;
    for (limit, count) in &times.places {
        if *count > before {
            page.add(format_args!(
                "<tr><td>{limit}</td><td class=\"n\">{}</td></tr>\n",
                count - before
            ));
        }
        before = *count;
    }
    if times.count > before {
        let rest = times.count - before;
        page.add(format_args!("<tr><td>more</td><td class=\"n\">{rest}</td></tr>\n"));
    }
    page.add(format_args!("</table>\n"));
}

fn label(bucket: RequestList) -> String {
    match bucket {
        RequestList::Active => "active".to_owned(),
        RequestList::Slow(Duration::ZERO) => "all".to_owned(),
        RequestList::Slow(limit) => format!("from {}", humantime::format_duration(limit)),
        RequestList::Failed => "failed".to_owned(),
    }
}
