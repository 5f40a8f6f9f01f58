//! The flags of `etcd gateway start`.

use std::time::Duration;

use etcd_cli::{Kind, ParsedArgs};

use crate::config::Addresses;
use crate::config::flag_set::{Definition, FlagSet};

/// The flags of the gateway.
#[derive(Debug)]
#[non_exhaustive]
pub struct GatewayFlags {
    /// The listen address and the members.
    pub addresses: Addresses,
    /// `--trusted-ca-file`.
    pub trusted_ca_file: String,
    /// `--retry-delay`.
    pub retry_delay: Duration,
}

const FLAGS: &[Definition] = &[
    (
        "trusted-ca-file",
        Kind::Text,
        "",
        "path to the client server TLS CA file for verifying the discovered endpoints when \
         discovery-srv is provided",
    ),
    ("retry-delay", Kind::Duration, "1m0s", "duration of delay before retrying failed endpoints"),
];

impl FlagSet for GatewayFlags {
    fn definitions() -> Vec<Definition> {
        [FLAGS, &Addresses::definitions()].concat()
    }

    fn read(args: &ParsedArgs) -> Result<GatewayFlags, String> {
        Ok(GatewayFlags {
            addresses: Addresses::read(args)?,
            trusted_ca_file: args.text("trusted-ca-file"),
            retry_delay: args.duration("retry-delay"),
        })
    }
}
