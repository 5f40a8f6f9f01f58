//! Keeps a plan from harming a Kubernetes cluster. etcd-kube has the rules; this reads what they need.

mod current;
mod encryption;
pub(crate) mod services;

use etcd_cli::{ParsedArgs, print_error, shell_word};
use etcd_kube::Objection;

use self::services::Past;
use super::step::{Status, Step};
use crate::past::reader::PastReader;

/// What the user must know about a plan.
#[derive(Default)]
pub(crate) struct Findings {
    /// Reasons to demand `--force`.
    pub(crate) doubts: Vec<String>,
    /// Whole sentences.
    pub(crate) notes: Vec<String>,
}

/// Marks the steps that must not be written, and adds those that restore the addresses of Services from `past`.
pub(crate) async fn check(
    args: &ParsedArgs,
    reader: &PastReader,
    steps: &mut Vec<Step>,
    past: Past<'_>,
    findings: &mut Findings,
) {
    mark_objections(args, steps, findings);
    services::check(reader, steps, past, findings).await;
    findings.doubts.extend(encryption::doubts(reader, steps).await);
}

impl Findings {
    pub(crate) fn print_notes(&self) {
        self.notes.iter().for_each(|note| print_error(&format!("{note}\n")));
    }

    /// `--force` overrides all doubts, so all are shown.
    pub(crate) fn doubt(&self) -> Option<String> {
        (!self.doubts.is_empty()).then(|| self.doubts.join("; "))
    }
}

fn mark_objections(args: &ParsedArgs, steps: &mut [Step], findings: &mut Findings) {
    let mut commands = String::new();
    let mut has_encrypted = false;
    for step in steps {
        let Some(write) = step.planned_object() else { continue };
        step.status = match write.objection() {
            None => continue,
            // kubectl cannot delete an object that the API server cannot decrypt.
            Some(Objection::UnknownFinalizers) if args.is_true("force") => continue,
            Some(Objection::Bookkeeping) => Status::Bookkeeping,
            Some(objection) => {
                has_encrypted |= objection == Objection::UnknownFinalizers;
                let words =
                    Vec::from_iter(write.arguments().iter().map(|it| shell_word(it.as_bytes())));
                commands += &format!("\n  kubectl delete {}", words.join(" "));
                Status::NeedsKubectl
            }
        };
    }
    if !commands.is_empty() {
        findings.notes.push(format!(
            "Deleting a key, or giving it an object with another UID, skips Kubernetes' finalizers. If these \
             objects are to go, delete them with:{commands}"
        ));
    }
    if has_encrypted {
        let note =
            "An encrypted object may have finalizers. If it has none, --force deletes its key.";
        findings.notes.push(note.to_owned());
    }
}
