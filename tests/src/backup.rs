//! What the tests of the continuous backup need: an archive, S3 servers, and a proxy that fails.

mod s3_server;
mod bucket_proxy;
mod state;
mod archive;
mod versioned_bucket;
mod azurite;
mod alerts;

pub use alerts::{firing_alerts, firing_alerts_if, firing_alerts_named, install_promtool};
pub use archive::{Archive, Span, choose_no_key};
pub use azurite::Azurite;
pub use bucket_proxy::{BucketFault, BucketProxy};
pub use s3_server::S3Server;
pub use state::State;
pub use versioned_bucket::{BucketContents, StoredObject, VersionedBucket};
