//! Checks that the alert rules and the dashboard are well formed, and that members expose every
//! metric they query.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use promql_parser::parser::{self, Expr};
use promql_parser::util::{ExprVisitor, walk_expr};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use xtask_launcher::say;

/// Prometheus itself generates this metric for every target.
const UP_METRIC: &str = "up";

/// A Prometheus rule file. Unknown fields are errors.
#[derive(Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Rules {
    groups: Vec<Group>,
}

#[derive(Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Group {
    name: String,
    rules: Vec<Alert>,
}

#[derive(Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Alert {
    alert: String,
    expr: String,
    #[serde(rename = "for", default)]
    duration: Option<String>,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

/// Maps a metric's name to the alerts and panels that query it.
type RequiredMetrics = BTreeMap<String, BTreeSet<String>>;

fn main() -> Result<()> {
    let deploy = PathBuf::from(std::env::args_os().nth(1).context("name the directory deploy")?);
    check(&read(&deploy)?, &listed(&deploy)?)
}

/// Validates the rules and the dashboard, and returns the metrics that they query.
fn read(deploy: &Path) -> Result<RequiredMetrics> {
    let directory = deploy.join("helm/monitoring");
    let text = |name: &str| {
        fs::read_to_string(directory.join(name)).with_context(|| format!("reading {name}"))
    };
    let mut required = RequiredMetrics::new();
    let rules: Rules =
        serde_saphyr::from_str(&text("etcd-rules.yaml")?).context("etcd-rules.yaml")?;
    check_rules(&rules, &mut required)?;
    let rendered = text("../../kubernetes/overlays/monitoring/etcd.yaml")?;
    let resources: Vec<Value> = serde_saphyr::from_multiple(&rendered)?;
    let resource = resources.iter().find(|it| it["kind"] == "PrometheusRule");
    let same = Rules::deserialize(&resource.context("there is no PrometheusRule")?["spec"])?;
    if rules != same {
        bail!("etcd-rules.yaml and the PrometheusRule differ");
    }
    let dashboard = serde_json::from_str(&text("etcd-dashboard.json")?);
    check_dashboard(&dashboard.context("etcd-dashboard.json")?, &mut required)?;
    say!("{} alerts and panels query {} metrics", users(&required).len(), required.len());
    Ok(required)
}

/// The metrics in the manual's list, which is generated from a running member.
fn listed(deploy: &Path) -> Result<BTreeSet<String>> {
    let page = fs::read_to_string(deploy.join("manual/metrics.md")).context("metrics.md")?;
    Ok(series(&page))
}

fn series(page: &str) -> BTreeSet<String> {
    let rows = page.lines().filter_map(|row| row.strip_prefix("| `")?.split_once('`'));
    let names = rows.flat_map(|(name, rest)| {
        let is_histogram = rest.starts_with(" | histogram");
        let suffixes = if is_histogram { &["_bucket", "_sum", "_count"][..] } else { &[""] };
        suffixes.iter().map(move |suffix| format!("{name}{suffix}"))
    });
    names.collect()
}

fn users(required: &RequiredMetrics) -> BTreeSet<&String> {
    required.values().flatten().collect()
}

fn check_rules(rules: &Rules, required: &mut RequiredMetrics) -> Result<()> {
    let mut names = BTreeSet::new();
    for alert in rules.groups.iter().flat_map(|group| &group.rules) {
        let user = format!("alert {}", alert.alert);
        if !names.insert(&alert.alert) {
            bail!("{user} is defined twice");
        }
        let Alert { labels, annotations, .. } = alert;
        for (map, name) in
            [(labels, "severity"), (annotations, "summary"), (annotations, "runbook_url")]
        {
            if !map.contains_key(name) {
                bail!("{user} has no {name}");
            }
        }
        require(required, &user, &alert.expr)?;
    }
    Ok(())
}

fn check_dashboard(dashboard: &Value, required: &mut RequiredMetrics) -> Result<()> {
    let panels = dashboard["panels"].as_array().context("the dashboard has no panels")?;
    let mut ids = BTreeSet::new();
    for panel in panels {
        let user = format!("panel {}", panel["title"]);
        let id = panel["id"].as_u64().with_context(|| format!("{user} has no id"))?;
        if !ids.insert(id) {
            bail!("{user} has a duplicate id");
        }
        let position = &panel["gridPos"];
        let (left, width) = (position["x"].as_u64(), position["w"].as_u64());
        if left.zip(width).is_none_or(|(left, width)| left + width > 24) {
            bail!("{user} does not fit on the dashboard's 24 columns");
        }
        if panel["type"] == "row" {
            continue;
        }
        let targets = panel["targets"].as_array().filter(|targets| !targets.is_empty());
        for target in targets.with_context(|| format!("{user} has no targets"))? {
            let query = target["expr"].as_str().with_context(|| format!("{user} has no query"))?;
            require(required, &user, &query.replace("$__rate_interval", "5m"))?;
        }
    }
    Ok(())
}

/// Records that `user`, an alert or a panel, needs the metrics in `query`.
fn require(required: &mut RequiredMetrics, user: &str, query: &str) -> Result<()> {
    for name in names(query).with_context(|| format!("{user}: {query}"))? {
        required.entry(name).or_default().insert(user.to_owned());
    }
    Ok(())
}

fn names(query: &str) -> Result<BTreeSet<String>> {
    let query = parser::parse(query).map_err(|error| anyhow!("{error}"))?;
    let mut selectors = Selectors::default();
    let Ok(_) = walk_expr(&mut selectors, &query);
    if selectors.nameless {
        bail!("a selector has no metric name");
    }
    if selectors.names.is_empty() {
        bail!("the query uses no metric");
    }
    Ok(selectors.names)
}

#[derive(Default)]
struct Selectors {
    names: BTreeSet<String>,
    nameless: bool,
}

impl ExprVisitor for Selectors {
    type Error = Infallible;

    fn pre_visit(&mut self, query: &Expr) -> Result<bool, Infallible> {
        let selector = match query {
            Expr::VectorSelector(selector) => selector,
            Expr::MatrixSelector(range) => &range.vs,
            _ => return Ok(true),
        };
        match &selector.name {
            Some(name) => {
                self.names.insert(name.clone());
            }
            None => self.nameless = true,
        }
        Ok(true)
    }
}

/// Fails if a required metric is not exposed.
fn check(required: &RequiredMetrics, exposed: &BTreeSet<String>) -> Result<()> {
    let missing: Vec<String> = required
        .iter()
        .filter(|(name, _)| *name != UP_METRIC && !exposed.contains(*name))
        .map(|(name, user)| {
            let user: Vec<_> = user.iter().map(String::as_str).collect();
            format!("{name} ({})", user.join(", "))
        })
        .collect();
    if !missing.is_empty() {
        bail!("no member exposes these metrics:\n{}", missing.join("\n"));
    }
    say!("the members expose all {} metrics", required.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check_query(query: &str, expected: Expect) {
        let found = match names(query) {
            Ok(names) => names.into_iter().collect::<Vec<_>>().join(" "),
            Err(error) => format!("error: {error}"),
        };
        expected.assert_eq(&found);
    }

    #[test]
    fn metrics_are_found_anywhere_in_a_query() {
        check_query(
            "histogram_quantile(0.99, sum by (le) (rate(a_bucket{x=\"b\"}[5m]))) / (c > bool 0)",
            expect!["a_bucket c"],
        );
        check_query("sum(", expect!["error: unclosed left parenthesis"]);
        check_query("{job=\"etcd\"}", expect!["error: a selector has no metric name"]);
        check_query("1 + 1", expect!["error: the query uses no metric"]);
    }

    #[test]
    fn a_missing_metric_is_reported_with_its_users() {
        let mut required = RequiredMetrics::new();
        require(&mut required, "panel \"a\"", "here + there + took_bucket + up").unwrap();
        let exposed = series("| `here` | gauge | see `there` |\n| `took` | histogram | |\n");
        expect![[r#"
            no member exposes these metrics:
            there (panel "a")"#]]
        .assert_eq(&check(&required, &exposed).unwrap_err().to_string());
    }

    #[test]
    fn a_duplicate_alert_is_reported() {
        let alert = "{alert: A, expr: a, labels: {severity: x}, \
                     annotations: {summary: x, runbook_url: x}}";
        let rules = format!("groups: [{{name: g, rules: [{alert}, {alert}]}}]");
        let rules: Rules = serde_saphyr::from_str(&rules).unwrap();
        let error = check_rules(&rules, &mut RequiredMetrics::new()).unwrap_err();
        assert_eq!(error.to_string(), "alert A is defined twice");
    }
}
