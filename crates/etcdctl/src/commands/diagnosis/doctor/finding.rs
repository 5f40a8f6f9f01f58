//! Something that is wrong, with the steps that mend it.

use etcd_cli::shell_word;
use etcd_pod::GRACE_SECONDS;

use super::survey::Member;

pub(super) struct Finding {
    /// The name by which scripts and the manual know it.
    pub(super) kind: &'static str,
    pub(super) member: Option<String>,
    pub(super) message: String,
    /// Shell commands, and comments for what no command can do.
    pub(super) advice: Vec<String>,
}

impl Finding {
    pub(super) fn new(kind: &'static str, message: impl Into<String>) -> Finding {
        Finding { kind, member: None, message: message.into(), advice: Vec::new() }
    }

    /// The message is the member's name, followed by `predicate`.
    pub(super) fn about(member: &Member, kind: &'static str, predicate: &str) -> Finding {
        let name = member.name();
        Finding { member: Some(name.clone()), ..Finding::new(kind, format!("{name} {predicate}")) }
    }

    pub(super) fn run(mut self, command: impl Into<String>) -> Finding {
        self.advice.push(command.into());
        self
    }

    /// Advises this command on a host, and the pod's log in the chart.
    pub(super) fn run_on_host(self, command: &str) -> Finding {
        let pod = shell_word(self.member.as_deref().unwrap_or("POD").as_bytes());
        let logs = format!("kubectl logs {pod}");
        self.run(if is_in_chart() { &logs } else { command })
    }

    pub(super) fn note(self, text: &str) -> Finding {
        self.run(format!("# {text}"))
    }
}

/// Whether this command runs in a pod of the chart, where there is no systemd.
pub(super) fn is_in_chart() -> bool {
    std::env::var_os(GRACE_SECONDS).is_some()
}
