//! Brings the cluster to what a file names, also while other commands do the same.
//!
//! The cluster refuses a change of the limits if they differ from those that its plan has read, once the new rules are on.
//! etcd's commands on users and roles have no such guard. So the applier plans again after its changes, and is done only
//! once that plan is empty. Whoever changes a role last has then seen it equal to its file, and no role ends as a mix of
//! two files.

use std::collections::BTreeSet;

use etcd_cli::{Failure, print_error};
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_console::Result;
use etcd_console::output::lines;
use etcd_console::terminal::print;
use etcd_proto::etcdserverpb::TenantUpgradeRequest;
use tonic::Code;

use super::attempts::Attempts;
use super::doubts::{Measurements, review};
use super::file::TenantFile;
use super::keyspaces;
use super::limits::explain;
use super::measure::measure;
use super::plan::{Plan, refusal};
use super::ranges::Access;
use super::rights::Outcome;

const UPGRADE: &str = "cluster: turn on the owners of leases and the reserve of quotas; no member can run 0.2.0 after that";
const OLD_RULES: &str = "leases get no owners yet, and of two commands that change the limits of one user or prefix at \
    the same time, one can lose its limits although both say `Applied`. Run one at a time, and apply again later";
const CHART_NEVER_FORCES: &str = "the chart's job does not force these doubts. Correct the values, or first make the \
    change with `etcdctl tenant apply --force` or `etcdctl tenant delete`";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// A doubt stops all changes.
    Checked,
    /// Doubts are only warnings.
    Forced,
    /// As `Forced`, since the chart's job cannot ask, except for the doubts about a user's keyspace. It turns on new
    /// rules only together with another change, so that an upgrade of the chart can be rolled back.
    Chart,
}

/// What has come of turning on the newest rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Upgrade {
    Untried,
    /// All members have said that they can apply them.
    Possible,
    Refused,
    Done,
}

pub(crate) struct Applier<'c> {
    client: &'c Client,
    file: TenantFile,
    mode: Mode,
    /// The permissions that the changed users had at first. The doubts about later plans are relative to those.
    original: Access,
    measured: Measurements,
    /// The changes and warnings that were printed. Each is printed once.
    shown: BTreeSet<String>,
    upgrade: Upgrade,
    /// Whether a plan was executed, at least in part.
    has_changed: bool,
}

impl<'c> Applier<'c> {
    pub(crate) fn new(client: &'c Client, file: TenantFile, mode: Mode) -> Applier<'c> {
        Applier {
            client,
            file,
            mode,
            original: Access::new(),
            measured: Measurements::default(),
            shown: BTreeSet::new(),
            upgrade: Upgrade::Untried,
            has_changed: false,
        }
    }

    /// Prints the changes, and returns whether there are any. It fails where the real run would refuse them.
    pub(super) async fn show(mut self) -> Result<bool> {
        let plan = Plan::new(self.client, &self.file).await?;
        self.check_upgrade(&plan).await?;
        let has_changes = self.print_changes(&plan)?;
        self.check(&plan).await?;
        Ok(has_changes)
    }

    /// Prints and makes the changes, and returns whether there were any. `confirm` is called before it prunes.
    pub(crate) async fn run(mut self, confirm: &dyn Fn() -> Result) -> Result<bool> {
        let mut attempts = Attempts::default();
        loop {
            let mut plan = Plan::new(self.client, &self.file).await?;
            self.check_upgrade(&plan).await?;
            let has_news = self.print_changes(&plan)?;
            self.check(&plan).await?;
            if has_news && (plan.limits.prunes() || plan.rights.prunes()) {
                confirm()?;
            }
            if self.upgrade == Upgrade::Possible {
                self.request_upgrade(&plan, TenantUpgradeRequest { dry_run: false }).await?;
                if plan.changes_keyspaces() {
                    // The new rules bring back the keyspaces of a state that release 0.2.0 has restored.
                    continue;
                }
            }
            if plan.is_empty() {
                return Ok(self.has_changed || self.upgrade == Upgrade::Done);
            }
            if self.execute(plan).await? == Outcome::Done {
                plan = Plan::new(self.client, &self.file).await?;
                if plan.is_empty() {
                    return self.check(&plan).await.map(|()| true);
                }
            }
            attempts.pause().await?;
        }
    }

    /// Returns whether the plan has a change that was not printed before.
    fn print_changes(&mut self, plan: &Plan) -> Result<bool> {
        let upgrade = (self.upgrade == Upgrade::Possible).then(|| UPGRADE.to_owned());
        let changes = upgrade.into_iter().chain(plan.lines());
        let news = Vec::from_iter(changes.filter(|line| self.shown.insert(line.clone())));
        print(lines(&news))?;
        Ok(!news.is_empty())
    }

    /// Prints the doubts and the warnings. After the changes it finds what another command has made doubtful meanwhile.
    async fn check(&mut self, plan: &Plan) -> Result {
        let mut change = plan.change();
        for changed in plan.rights.changes() {
            let permissions = change.before.get(&changed.user).cloned().unwrap_or_default();
            self.original.entry(changed.user.clone()).or_insert(permissions);
        }
        change.before.extend(self.original.clone());
        if !plan.is_empty() {
            let measuring = measure(self.client, &change, &plan.list.prefixes, &mut self.measured);
            if let Err(failure) = measuring.await {
                self.report([format!("cannot measure the prefixes: {}", failure.message)].into())?;
            }
        }
        let mut review = review(&change, &self.measured);
        review.warnings.iter().for_each(|warning| self.warn(warning));
        let about_keyspaces = plan.keyspace_doubts(&self.file, &self.measured);
        if self.mode == Mode::Chart && !about_keyspaces.is_empty() {
            print_doubts(&about_keyspaces);
            return Err(refusal(CHART_NEVER_FORCES));
        }
        review.doubts.extend(about_keyspaces);
        self.report(review.doubts)
    }

    fn report(&mut self, doubts: BTreeSet<String>) -> Result {
        if self.mode != Mode::Checked || doubts.is_empty() {
            doubts.iter().for_each(|doubt| self.warn(doubt));
            return Ok(());
        }
        print_doubts(&doubts);
        Err(Failure::error(match self.has_changed {
            true => {
                "changes were made, but together with those of another command they raise doubts: check `etcdctl tenant list`"
            }
            false => {
                "nothing was changed because of these doubts: correct the file, or add --force"
            }
        }))
    }

    fn warn(&mut self, warning: &str) {
        if self.shown.insert(warning.to_owned()) {
            print_error(&format!("Warning: {warning}\n"));
        }
    }

    /// Finds out whether the newest rules can be turned on, since only then that counts as a change.
    async fn check_upgrade(&mut self, plan: &Plan) -> Result {
        let is_wanted = self.mode != Mode::Chart || !plan.is_empty();
        if is_wanted && plan.can_upgrade() && self.upgrade == Upgrade::Untried {
            self.request_upgrade(plan, TenantUpgradeRequest { dry_run: true }).await?;
        }
        Ok(())
    }

    /// While a member is missing or not upgraded, the old rules stay, and the other changes go on. Only keyspaces
    /// need the new rules.
    async fn request_upgrade(&mut self, plan: &Plan, request: TenantUpgradeRequest) -> Result {
        match self.client.timed().call(request).await {
            Ok(_) if request.dry_run => self.upgrade = Upgrade::Possible,
            Ok(_) => self.upgrade = Upgrade::Done,
            Err(Error::Status(Code::FailedPrecondition | Code::Unimplemented, reason)) => {
                if plan.changes_keyspaces() {
                    return Err(refusal(&format!("keyspaces need the new rules: {reason}")));
                }
                self.warn(&format!("{OLD_RULES}: {reason}"));
                self.upgrade = Upgrade::Refused;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// A new tenant has its limits before its permissions. But permissions do not wait for a missing member.
    async fn execute(&mut self, plan: Plan) -> Result<Outcome> {
        // A member of 0.2.0 would drop the field, and report success.
        let had_old_rules = plan.list.limits.is_some_and(|it| it.rules == 0);
        let has_old_rules = had_old_rules && self.upgrade != Upgrade::Done;
        let limited = match has_old_rules && plan.limits.users().any(|it| it.max_leases.is_some()) {
            true => Err("max-leases needs all members running and upgraded from 0.2.0".to_owned()),
            false => plan.limits.execute(self.client).await.map_err(explain),
        };
        if limited == Ok(Outcome::Conflict) {
            return Ok(Outcome::Conflict);
        }
        self.has_changed = true;
        let outcome = plan.rights.execute(self.client).await?;
        if outcome == Outcome::Conflict {
            return Ok(outcome);
        }
        for prefix in plan.abandoned {
            keyspaces::remove(self.client, prefix).await?;
        }
        // While authentication is off, each plan would set the passwords again.
        for user in &mut self.file.rights {
            user.replaces_password = false;
        }
        limited.map_err(|reason| {
            Failure::error(format!(
                "the permissions are set, but setting the limits failed: {reason}"
            ))
        })
    }
}

fn print_doubts<'d>(doubts: impl IntoIterator<Item = &'d String>) {
    print_error(&lines(doubts.into_iter().map(|doubt| format!("Doubt: {doubt}"))));
}
