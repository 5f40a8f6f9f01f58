//! Decides the next step of a replacement.

use etcd_cli::{Failure, quote, shell_word};
use etcd_console::Result;
use etcd_console::arguments::named;
use etcd_proto::etcdserverpb::Member;
use etcd_url::Url;

pub(super) struct Plan {
    /// `None` if it was removed before this run.
    pub(super) old: Option<u64>,
    name: String,
    /// The new member's peer URLs, as a server stores them.
    pub(super) urls: Vec<String>,
}

#[derive(Debug)]
pub(super) enum Step<'m> {
    Add,
    Promote(&'m Member),
    Remove(u64),
    Wait(&'static str),
    Done,
}

impl Plan {
    pub(super) fn new(name: String, urls: &[String]) -> Result<Plan> {
        if name.is_empty() || name.contains([',', '=']) {
            return Err(Failure::bad_arguments("the new name must not be empty, or have , or ="));
        }
        let urls = urls.iter().map(|url| Url::parse(url.trim()).map(|url| url.to_string()));
        let mut urls = urls.collect::<Result<Vec<_>, _>>()?;
        urls.sort();
        Ok(Plan { old: None, name, urls })
    }

    /// Finds the old member by its name or id.
    ///
    /// Two states of an interrupted run look like a mistyped command. It goes on from them only if that makes the
    /// number of voters odd.
    pub(super) fn find_old(&mut self, old: &str, members: &[Member]) -> Result<(), String> {
        let mut named = named(old, members);
        // The new member may have the old one's name.
        let is_ambiguous = named.len() > 1;
        named.retain(|it| !(self.is_new(it) && (it.is_learner || is_ambiguous)));
        let old = quote(old);
        self.old = match named[..] {
            [] => None,
            [member] if member.is_learner => {
                return Err(format!("{old} is a learner: use member remove and member add"));
            }
            [member] => Some(member.id),
            _ => return Err(format!("several members are called {old}: give the ID")),
        };
        let is_odd = members.iter().filter(|member| !member.is_learner).count() % 2 == 1;
        match (self.old, members.iter().find(|member| self.is_new(member))) {
            (None, None) if is_odd => {
                Err(format!("there is no member {old}; if it was removed, go on with member add"))
            }
            (Some(id), Some(new)) if is_odd && !new.is_learner => Err(format!(
                "the new member votes already; if {old} must go, use member remove {id:x}"
            )),
            _ => Ok(()),
        }
    }

    /// `live` has the voters that serve. A dead voter only raises the quorum, so it goes first. A live one goes last.
    pub(super) fn next<'m>(&self, members: &'m [Member], live: &[u64]) -> Result<Step<'m>, String> {
        let shares_url = |it: &Member| it.peer_urls.iter().any(|url| self.urls.contains(url));
        let mut others = members.iter().filter(|it| Some(it.id) != self.old && !self.is_new(it));
        if let Some(other) = others.find(|it| it.name == self.name || shares_url(it)) {
            return Err(format!(
                "member {:x} has the new name or peer URL: choose another, or remove it",
                other.id
            ));
        }
        let old = members.iter().find(|member| Some(member.id) == self.old);
        let voters = members.iter().filter(|member| !member.is_learner).count();
        Ok(match (old, members.iter().find(|member| self.is_new(member))) {
            (None, Some(new)) if !new.is_learner => Step::Done,
            // The old member may only seem dead from here.
            _ if live.len() <= voters / 2 => {
                Step::Wait("most voters do not serve at their client URLs")
            }
            (Some(old), _) if !live.contains(&old.id) => Step::Remove(old.id),
            (Some(old), None) if shares_url(old) => {
                return Err(format!(
                    "member {:x} serves with these peer URLs: if it is the old one, stop it or choose others",
                    old.id
                ));
            }
            (_, None) => Step::Add,
            (_, Some(new)) if new.is_learner => Step::Promote(new),
            (Some(old), Some(new)) if live.contains(&new.id) => Step::Remove(old.id),
            _ => Step::Wait("the new member does not serve"),
        })
    }

    /// The variables with which the new member joins. It matches the others by their URLs, but their names must differ.
    pub(super) fn settings(&self, members: &[Member]) -> String {
        let cluster = members.iter().flat_map(|member| {
            let is_shared = members.iter().filter(|it| it.name == member.name).count() > 1;
            // A shell may read the variables, and it expands text in double quotes.
            let is_plain = shell_word(member.name.as_bytes()) == member.name
                && !member.name.contains([',', '=']);
            let name = if self.is_new(member) {
                self.name.clone()
            } else if is_shared || !is_plain || member.name == self.name {
                format!("{:x}", member.id)
            } else {
                member.name.clone()
            };
            member.peer_urls.iter().map(move |url| format!("{name}={url}"))
        });
        format!(
            "ETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
             ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
            quote(&self.name),
            quote(cluster.collect::<Vec<_>>().join(",")),
            quote(self.urls.join(","))
        )
    }

    fn is_new(&self, member: &Member) -> bool {
        Some(member.id) != self.old
            && member.peer_urls == self.urls
            && (member.name.is_empty() || member.name == self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member is a name and a port of one character each, then `?` for a learner or `!` if it is dead. Ids count from 1.
    #[track_caller]
    fn check(members: &str, old: &str, new: &str, expected: &str) {
        let urls = |word: &str| vec![format!("http://host:{}", &word[1..2])];
        let words = || (1..).zip(members.split(' '));
        let live: Vec<_> = words().filter(|(_, word)| word.len() == 2).map(|(id, _)| id).collect();
        let member = |(id, word): (u64, &str)| Member {
            id,
            name: word[..1].to_owned(),
            peer_urls: urls(word),
            is_learner: word.ends_with('?'),
            ..Member::default()
        };
        let members: Vec<_> = words().map(member).collect();
        let mut plan = Plan::new(new[..1].to_owned(), &urls(new)).expect("valid");
        let step = plan.find_old(old, &members).and_then(|()| plan.next(&members, &live));
        assert!(format!("{step:?}").contains(expected), "{step:?}");
    }

    #[test]
    fn a_live_member_goes_last_from_wherever_a_run_starts() {
        for new in ["n4", "z4"] {
            check("x1 y2 z3", "z", new, "Add");
            check(&format!("x1 y2 z3 {new}?"), "z", new, "Promote");
            check(&format!("x1 y2 z3 {new}!"), "z", new, "Wait");
            check(&format!("x1 y2 z3 {new}"), "z", new, "Remove(3)");
        }
        check("x1 y2 n4", "z", "n4", "Done");
    }

    #[test]
    fn a_dead_member_goes_first_from_wherever_a_run_starts() {
        for new in ["n4", "n3", "z3"] {
            check("x1 y2 z3!", "3", new, "Remove(3)");
            check("x1 y2", "z", new, "Add");
            check(&format!("x1 y2 {new}?"), "z", new, "Promote");
        }
        check("x1 y2 z3! n4?", "z", "n4", "Remove(3)");
    }

    #[test]
    fn a_mistake_changes_nothing() {
        check("x1 y2 z3", "q", "n4", "there is no member");
        check("x1 y2 z3", "z", "y2", "votes already");
        check("x1 y2 z3!", "z", "n2", "member 2 has the new");
        check("x1 y2 z3!", "z", "y4", "member 2 has the new");
        check("x1 y2 z3", "z", "z3", "serves with these");
        check("x1 z2 z3", "z", "n4", "several members");
        check("x1 z2?", "z", "n4", "is a learner");
        check("x1 y2! z3!", "z", "n4", "most voters");
    }
}
