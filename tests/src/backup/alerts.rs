//! Evaluates the shipped alert rules with Prometheus' own tool.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use crate::programs::debian;
use crate::{Member, Scrape};

const RULES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/helm/monitoring/etcd-rules.yaml");
/// These grow while nothing changes, once they are above the little that a busy machine explains.
const GROWING: [&str; 2] = ["etcd_backup_lag_seconds", "etcd_backup_failing_seconds"];

/// Unpacks Debian's build into the target directory.
pub fn install_promtool() -> PathBuf {
    debian::unpack("prometheus", "promtool", "promtool")
}

/// The alerts of the backup that fire if the members stay as they are for an hour.
pub fn firing_alerts(members: &[Member]) -> BTreeSet<String> {
    firing_alerts_named("EtcdBackup.*", &["etcd_backup_", "etcd_server_is_learner"], members)
}

/// The same for the alerts that match `pattern`, given only the series with these prefixes.
pub fn firing_alerts_named(
    pattern: &str,
    prefixes: &[&str],
    members: &[Member],
) -> BTreeSet<String> {
    let mut input = Vec::new();
    for (number, member) in members.iter().enumerate() {
        let scrape = Scrape::of(&member.client_url);
        let wanted = prefixes.iter().flat_map(|prefix| scrape.with_prefix(prefix));
        input.extend(wanted.map(|(series, value)| {
            let is_growing = GROWING.iter().any(|name| series.starts_with(name)) && value >= 2.0;
            let step = if is_growing { 60 } else { 0 };
            input_series(series, number, &format!("{value}+{step}x60"))
        }));
    }
    evaluate(pattern, &input)
}

/// The alerts that fire if a metric of the member takes these values for an hour. `values` has promtool's syntax, with
/// one value a minute.
pub fn firing_alerts_if(member: &Member, metric: &str, values: &str) -> BTreeSet<String> {
    let scrape = Scrape::of(&member.client_url);
    let input = scrape.with_prefix(metric).map(|(series, _)| input_series(series, 0, values));
    evaluate("Etcd.*", &Vec::from_iter(input))
}

fn input_series(series: &str, member: usize, values: &str) -> Value {
    let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
    json!({"series": format!("{name}{{job=\"etcd\",instance=\"m{member}\",{labels}"), "values": values})
}

fn evaluate(pattern: &str, input: &[Value]) -> BTreeSet<String> {
    let expr = format!(r#"ALERTS{{alertstate="firing",alertname=~"{pattern}"}}"#);
    let none = json!([{"expr": expr, "eval_time": "1h", "exp_samples": []}]);
    let test = json!([{"interval": "1m", "input_series": input, "promql_expr_test": none}]);
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, json!({"rule_files": [RULES], "tests": test}).to_string())
        .expect("a file");
    let mut promtool = Command::new(install_promtool());
    let output = promtool.args(["test", "rules"]).arg(file.path()).output().expect("promtool");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let names = text.split("alertname=\"").skip(1).filter_map(|rest| rest.split('"').next());
    let names = BTreeSet::from_iter(names.map(str::to_owned));
    assert_eq!(names.is_empty(), output.status.success(), "{text}");
    names
}
