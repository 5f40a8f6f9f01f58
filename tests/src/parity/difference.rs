//! Describes a difference between the two servers.

use super::call_result::CallResult;
use super::rpc_error::RpcError;
use super::service_response::ServiceResponse;
use crate::behaviour::{self, Show};
use std::fmt::{self, Debug};

/// Two responses that differ, as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The kind of difference, without details. Shrinking must preserve it.
    pub title: String,
    /// What the reference sent.
    pub expected: String,
    /// What the subject sent.
    pub actual: String,
}

impl Difference {
    /// `None` when both are the same.
    pub(crate) fn of<T: PartialEq + Debug>(
        title: &str,
        expected: &T,
        actual: &T,
        show: impl Fn(&T) -> String,
    ) -> Option<Difference> {
        if expected == actual {
            return None;
        }
        let mut texts = (show(expected), show(actual));
        if texts.0 == texts.1 {
            // The difference is in a field that the script format omits.
            texts = (format!("{expected:#?}\n"), format!("{actual:#?}\n"));
        }
        Some(Difference { title: title.to_owned(), expected: texts.0, actual: texts.1 })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let indented =
            |text: &str| -> String { text.lines().map(|line| format!("    {line}\n")).collect() };
        writeln!(f, "{}", self.title)?;
        write!(f, "  reference:\n{}", indented(&self.expected))?;
        write!(f, "  subject:\n{}", indented(&self.actual))
    }
}

/// Formats messages as in a script.
pub(crate) fn show<T: Show>(messages: &[T]) -> String {
    let mut output = behaviour::Output::default();
    messages.iter().for_each(|message| message.show(&mut output));
    output.text()
}

/// Formats a result as in a script.
pub(crate) fn show_result(result: &CallResult) -> String {
    match result {
        CallResult::Range(response) => show(std::slice::from_ref(response)),
        CallResult::RangeStream(messages, ended) => {
            show(messages) + &ended.as_ref().map(show_error).unwrap_or_default()
        }
        CallResult::Put(response) => show(std::slice::from_ref(response)),
        CallResult::DeleteRange(response) => show(std::slice::from_ref(response)),
        CallResult::Txn(response) => show(std::slice::from_ref(response)),
        CallResult::Compact(response) => show(std::slice::from_ref(response)),
        CallResult::HashKv(response) => show(std::slice::from_ref(response)),
        CallResult::ServiceResponse(response) => show_service_response(response),
        CallResult::Failed(error) => show_error(error),
    }
}

/// Formats the header as in a script, and the other fields with `Debug`.
fn show_service_response(response: &ServiceResponse) -> String {
    let mut rest = response.clone();
    let revision = response.header().map(|header| format!("rev={} ", header.revision));
    rest.header_mut().map(std::mem::take);
    format!("{}{rest:?}\n", revision.unwrap_or_default())
}

pub(crate) fn show_error(error: &RpcError) -> String {
    format!("{:?}: {}\n", error.code, error.message)
}
