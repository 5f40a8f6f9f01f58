//! The text of `etcd --help`: all flags, grouped by section.

use crate::error::USAGE;
use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::flag_table::SECTIONS;
use crate::without_effect::{self, WITHOUT_EFFECT};

/// The effective defaults that etcd's help shows instead of an empty or zero value.
const DISPLAYED_DEFAULTS: &[(&str, &str)] = &[
    ("data-dir", "${name}.etcd"),
    ("backend-bbolt-freelist-type", "map"),
    ("compaction-batch-limit", "1000"),
    ("watch-progress-notify-interval", "10m"),
];

pub(crate) fn text() -> String {
    let mut text = USAGE.to_owned();
    text.push_str(
        "\nEvery flag has a variable: ETCD_ and its name in capitals, - written as _.\n\
         A boolean flag takes its value after =; alone it means true.\n",
    );
    let mut title = "";
    for section in SECTIONS {
        if section.title != title {
            title = section.title;
            text.push_str(&format!("\n{title}:\n"));
        }
        for flag in section.flags {
            let default = match flag.kind {
                Kind::Ignored => String::new(),
                _ => format!(" '{}'", displayed_default(flag)),
            };
            let help = match without_effect::find(WITHOUT_EFFECT, flag.name) {
                Some((_, reason)) => format!("Without effect: {reason}."),
                None => flag.help.to_owned(),
            };
            text.push_str(&format!("  --{}{default}\n    {help}\n", flag.name));
        }
    }
    text
}

fn displayed_default(flag: &Flag) -> &'static str {
    let listed = DISPLAYED_DEFAULTS.iter().find(|(name, _)| *name == flag.name);
    listed.map_or(flag.default, |(_, displayed_default)| displayed_default)
}

#[cfg(test)]
mod tests {
    use crate::flag_table;

    #[test]
    fn every_flag_is_listed_once() {
        let text = super::text();
        for flag in flag_table::flags() {
            let listed = text.lines().filter(|line| {
                line.strip_prefix("  --").and_then(|rest| rest.split(' ').next()) == Some(flag.name)
            });
            assert_eq!(listed.count(), 1, "{}", flag.name);
        }
    }

    #[test]
    fn lines_fit_a_hundred_columns() {
        for line in super::text().lines() {
            assert!(line.len() <= 100 || line.contains("maxsize"), "{line}");
        }
    }
}
