//! Section Process: `--config-file`, `--dev`, `--version`, and flags that etcd has dropped.

use crate::flag::Flag;
use crate::flag::kind::Kind;

/// The flag that names the configuration file.
pub(crate) const CONFIG_FILE: &str = "config-file";
/// The flag that asks for a throwaway member.
pub(crate) const DEV: &str = "dev";
/// The flag that asks for the version.
pub(crate) const VERSION: &str = "version";

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        CONFIG_FILE,
        Kind::Text,
        "",
        "YAML, JSON or ETCD_NAME=\"value\" file; etcd's other flags and variables are then ignored.",
    )
    .not_in_yaml(),
    Flag::new(
        DEV,
        Kind::Bool,
        "false",
        "Run a throwaway member on a free port, and print its URL; all variables are then ignored.",
    )
    .not_in_yaml(),
    Flag::new(VERSION, Kind::Bool, "false", "Print the version and exit.").not_in_yaml(),
];

const fn ignored(name: &'static str) -> Flag {
    Flag::new(name, Kind::Ignored, "", "Without effect.").not_in_yaml()
}

/// Flags that are accepted and have no effect.
pub(crate) const IGNORED: &[Flag] = &[
    ignored("cluster-active-size"),
    ignored("cluster-remove-delay"),
    ignored("cluster-sync-interval"),
    ignored("config"),
    ignored("force"),
    ignored("max-result-buffer"),
    ignored("max-retry-attempts"),
    ignored("peer-heartbeat-interval"),
    ignored("peer-election-timeout"),
    ignored("retry-interval"),
    ignored("snapshot"),
    ignored("v"),
    ignored("vv"),
    ignored("test.coverprofile"),
    ignored("test.outputdir"),
];
