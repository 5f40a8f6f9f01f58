//! The place that a URL names: a prefix in a bucket, or a directory.

use std::error::Error as _;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt as _, PutMode, RetryConfig};
use url::Url;

use crate::Error;
use crate::catalog::{Catalog, ObjectMetadata};
use crate::format::builder::Sealed;
use crate::format::name::{Name, TimelineId};

const MAX_RETRIES: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_FOREIGN_NAMES: usize = 100;
const ADVICE: &str =
    "write s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH";

/// Stores objects by their names. No other module knows the library.
pub(crate) struct Bucket {
    store: Box<dyn ObjectStore>,
    prefix: Path,
    /// Set for a `file` URL.
    directory: Option<PathBuf>,
}

impl Bucket {
    /// Takes the credentials and the endpoint from the environment. Connects to nothing.
    pub(crate) fn open(text: &str) -> Result<Bucket, Error> {
        // The text is not repeated, since it may have a password.
        let invalid = |reason: &str| Error::Options(format!("invalid backup URL: {reason}"));
        let url = Url::parse(text).map_err(|_| invalid(ADVICE))?;
        if url.authority().contains(['@', ':']) || url.query().or(url.fragment()).is_some() {
            return Err(invalid("credentials, endpoints and options belong in the environment"));
        }
        let prefix = Path::from_url_path(url.path()).map_err(|it| invalid(&it.to_string()))?;
        let (max_retries, retry_timeout) = (MAX_RETRIES, RETRY_TIMEOUT);
        let retry = RetryConfig { max_retries, retry_timeout, ..RetryConfig::default() };
        let store = match (url.scheme(), url.host_str()) {
            ("file", None) => boxed(Ok(LocalFileSystem::new().with_fsync(true))),
            ("s3", Some(name)) => {
                boxed(AmazonS3Builder::from_env().with_bucket_name(name).with_retry(retry).build())
            }
            ("gs", Some(name)) => {
                let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(name);
                boxed(builder.with_retry(retry).build())
            }
            ("az", Some(name)) => {
                let builder = MicrosoftAzureBuilder::from_env().with_container_name(name);
                boxed(builder.with_retry(retry).build())
            }
            _ => Err(invalid(ADVICE)),
        }?;
        let directory = url.to_file_path().ok().filter(|_| url.scheme() == "file");
        Ok(Bucket { store, prefix, directory })
    }

    pub(crate) async fn timelines(&self) -> Result<Vec<TimelineId>, Error> {
        let listing = self.store.list_with_delimiter(Some(&self.prefix)).await.map_err(failed)?;
        let folders = listing.common_prefixes.iter();
        let mut ids = Vec::from_iter(folders.filter_map(|it| it.filename()?.parse().ok()));
        ids.sort();
        Ok(ids)
    }

    pub(crate) async fn list(&self, timeline: TimelineId) -> Result<Catalog, Error> {
        let mut catalog = Catalog::new(timeline);
        let mut listing = self.store.list(Some(&self.path(timeline)));
        while let Some(object) = listing.next().await.transpose().map_err(failed)? {
            let text = object.location.as_ref().strip_prefix(self.prefix.as_ref());
            let text = text.unwrap_or_default().trim_start_matches('/');
            let modified_micros = object.last_modified.timestamp_micros();
            if let Some(name) = Name::parse(text) {
                catalog
                    .objects
                    .insert(name, ObjectMetadata { bytes: object.size, modified_micros });
            } else if catalog.foreign.len() < MAX_FOREIGN_NAMES && text.contains('/') {
                catalog.foreign.push(text.to_owned());
            }
        }
        Ok(catalog)
    }

    /// Returns what an object has of `range`, and its whole size.
    pub(crate) async fn get(&self, name: Name, range: Range<usize>) -> Result<(Bytes, u64), Error> {
        let (path, range) = (self.path(name), range.start as u64..range.end as u64);
        let options = GetOptions { range: Some(range.into()), ..GetOptions::default() };
        match self.store.get_opts(&path, options).await {
            Ok(result) => {
                let size = result.meta.size;
                Ok((result.bytes().await.map_err(failed)?, size))
            }
            Err(object_store::Error::NotFound { .. }) => Err(Error::Missing(name.to_string())),
            // An empty object has no range at all.
            Err(error) => match self.store.head(&path).await {
                Ok(object) if object.size == 0 => Ok((Bytes::new(), 0)),
                _ => Err(failed(error)),
            },
        }
    }

    /// Fails with `Conflict` if the object exists.
    pub(crate) async fn create(&self, object: &Sealed) -> Result<(), Error> {
        if let Some(directory) = &self.directory {
            // The library would make it readable for everybody, and also create a lost mount's path.
            let folder = directory.join(object.name.timeline.to_string());
            let made = tokio::fs::DirBuilder::new().mode(0o700).create(&folder).await;
            if let Some(error) = made.err().filter(|it| it.kind() != ErrorKind::AlreadyExists) {
                let path = directory.display();
                return Err(Error::Bucket(format!("{path} must be a writable directory: {error}")));
            }
        }
        let (path, payload) = (self.path(object.name), object.chunks.iter().cloned().collect());
        match self.store.put_opts(&path, payload, PutMode::Create.into()).await {
            Err(object_store::Error::AlreadyExists { .. }) => Err(Error::Conflict),
            result => result.map(drop).map_err(failed),
        }
    }

    pub(crate) async fn delete(&self, names: &[Name]) -> Result<(), Error> {
        let paths = Vec::from_iter(names.iter().map(|name| Ok(self.path(name))));
        let mut results = self.store.delete_stream(stream::iter(paths).boxed());
        while let Some(result) = results.next().await {
            if !matches!(result, Err(object_store::Error::NotFound { .. })) {
                result.map_err(failed)?;
            }
        }
        Ok(())
    }

    fn path(&self, name: impl ToString) -> Path {
        self.prefix.parts().chain(Path::from(name.to_string()).parts()).collect()
    }
}

fn boxed(store: object_store::Result<impl ObjectStore>) -> Result<Box<dyn ObjectStore>, Error> {
    Ok(Box::new(store.map_err(|error| Error::Options(failed(error).to_string()))?))
}

/// Adds the root cause, such as a refused connection, which the library's text leaves out.
fn failed(error: object_store::Error) -> Error {
    let cause = std::iter::successors(error.source(), |it| (*it).source()).last();
    let mut text = error.to_string();
    if let Some(cause) = cause.map(ToString::to_string).filter(|it| !text.contains(it)) {
        text = format!("{text}: {cause}");
    }
    Error::Bucket(text.replace(char::is_control, " "))
}
