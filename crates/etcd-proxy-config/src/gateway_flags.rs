//! The flags of `etcd gateway start`.

use std::time::Duration;

use crate::{Addresses, values};

/// The flags of the gateway. The comments of the fields are their help.
#[derive(Debug, clap::Args)]
#[non_exhaustive]
pub struct GatewayFlags {
    /// The listen address and the members.
    #[command(flatten)]
    pub addresses: Addresses,
    /// path to the client server TLS CA file for verifying the discovered endpoints when
    /// discovery-srv is provided
    #[arg(long, default_value = "")]
    pub trusted_ca_file: String,
    /// duration of delay before retrying failed endpoints
    #[arg(long, default_value = "1m0s", value_parser = values::duration)]
    pub retry_delay: Duration,
}
