//! Plans how to take back the changes of one object, or those of a field manager.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_cli::{Failure, ParsedArgs, print_error, quote, time};
use etcd_console::Result;
use etcd_console::arguments::conflict;
use etcd_kube::{Attribution, Comparison, Place, Verdict};
use etcd_proto::historypb::ChangesResponse;

use super::plan::{self, Plan};
use crate::history::diff;
use crate::history::pages::{self, Detail, Start};
use crate::kube::selection::Selection;
use crate::past::reader::PastReader;
use crate::past::time::GivenTime;
use crate::undo::slips;
use crate::undo::step::{Status, Step};

/// What `--to` or `--to-revision` names.
#[derive(Clone, Copy)]
pub(super) enum Moment {
    Time(GivenTime),
    Revision(i64),
}

impl Moment {
    pub(super) fn of(args: &ParsedArgs) -> Result<Option<Moment>> {
        args.check_once(&["to-revision"])?;
        match (args.is_set("to"), args.is_set("to-revision")) {
            (true, true) => Err(conflict("to", "to-revision")),
            (true, false) => Ok(Some(Moment::Time(GivenTime::of_flag(args, "to")?))),
            (false, true) => match args.int("to-revision") {
                ..1 => Err(Failure::bad_arguments("--to-revision must be 1 or more")),
                revision => Ok(Some(Moment::Revision(revision))),
            },
            (false, false) => Ok(None),
        }
    }
}

pub(super) async fn plan(
    args: &ParsedArgs,
    reader: &PastReader,
    selection: &Selection,
    moment: Moment,
) -> Result<Plan> {
    let revision = match moment {
        Moment::Revision(revision) => revision,
        Moment::Time(given) => {
            let found = given.exactly(reader, "--to-revision").await?;
            let time = time::format(found.time_micros);
            print_error(&format!(
                "--to {} is {time}, which is --to-revision {}.\n",
                quote(args.text("to")),
                found.revision
            ));
            found.revision
        }
    };
    let mut verdicts = match args.is_set("manager") {
        true => verdicts(reader, selection, &args.text("manager"), revision).await?,
        false => BTreeMap::from([(reader.keys.key.clone(), Verdict::Own)]),
    };
    verdicts.retain(|_, verdict| *verdict != Verdict::Foreign);
    let mut plan = Plan { revision, ..Plan::default() };
    if verdicts.values().all(|verdict| *verdict == Verdict::Unknown) {
        plan.findings.notes.push(format!(
            "No change names the field manager {}. The third column of `etcdctl kube history` has the \
             managers' names.",
            quote(args.text("manager"))
        ));
    }
    let [then, now] =
        plan::then_and_now(reader, BTreeSet::from_iter(verdicts.keys().cloned()), revision).await?;
    for (key, verdict) in verdicts {
        let Some(step) = Step::new(now.get(&key), then.get(&key).cloned()) else { continue };
        let [old, new] = [&now, &then].map(|values| values.get(&key).map(|kv| &kv.value[..]));
        match (verdict, selection.place(&key)) {
            _ if Comparison::new(old, new).is_some_and(|it| it.is_status_only) => {}
            (Verdict::Unknown, Some(place)) => plan.findings.notes.push(format!(
                "{place} is left out: it was deleted, is encrypted, or has another change without a field manager."
            )),
            (Verdict::Own, _) => plan.steps.push(step),
            _ => plan.steps.push(Step { status: Status::Changed, ..step }),
        }
    }
    plan.findings.doubts.extend(doubt(selection, &plan, moment));
    Ok(plan)
}

/// Why the plan is probably not what was meant.
fn doubt(selection: &Selection, plan: &Plan, moment: Moment) -> Option<String> {
    let mut planned = plan.steps.iter().filter(|step| step.status == Status::Planned);
    if plan.revision == 1 && matches!(moment, Moment::Time(_)) {
        return planned.next().map(|_| slips::BEFORE_ALL.to_owned());
    }
    let mut revived =
        planned.filter(|step| step.undoes_deletion()).filter_map(|step| selection.place(&step.key));
    let container = revived.find(Place::is_container)?;
    Some(format!(
        "{container} is deleted, and would come back without its objects. Leave out --to and --to-revision to get \
         those too"
    ))
}

/// Reads the changes after a revision, and judges each object that has one.
async fn verdicts(
    reader: &PastReader,
    selection: &Selection,
    manager: &str,
    revision: i64,
) -> Result<BTreeMap<Bytes, Verdict>> {
    let mut attributions = BTreeMap::<_, Attribution>::new();
    let visit = |page: ChangesResponse| {
        for event in page.changes.iter().flat_map(|change| &change.events) {
            let Some(kv) = &event.kv else { continue };
            let attribution = attributions.entry(Bytes::copy_from_slice(&kv.key)).or_default();
            match diff::values(event) {
                _ if diff::unknown_value(event).is_some() => attribution.add_unknown(),
                [old, new] => attribution.add(manager, old, new),
            }
        }
        plan::check_gap(&page)
    };
    let start = Start::at(revision.saturating_add(1));
    pages::read(reader, start, Detail::BothValues, |key| selection.place(key).is_some(), visit)
        .await?;
    Ok(attributions.into_iter().map(|(key, attribution)| (key, attribution.verdict())).collect())
}
