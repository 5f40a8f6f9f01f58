//! The place that a URL names: a prefix in a bucket, or a directory.

mod retries;
mod store;
mod listing;

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt as _, PutMode, PutPayload};
use url::Url;

use self::retries::{Retries, describe, within};
use self::store::Store;
use crate::Error;
use crate::error::COLD;
use crate::format::builder::Sealed;
use crate::format::name::Name;

/// A request fails after this time without a byte of its response.
const SILENCE: Duration = Duration::from_secs(30);
/// The progress of an upload cannot be observed, so its timeout grows by the time that its size
/// takes at this rate.
const MIN_BYTES_PER_SECOND: usize = 32 << 10;
/// For a thousand deletions.
const BULK_TIMEOUT: Duration = Duration::from_secs(90);
/// The codes with which S3 and Azure refuse to read an object in an archive tier.
const COLD_CODES: [&str; 2] = ["InvalidObjectState", "BlobArchived"];
/// The object with which a member finds out whether it may write.
const WRITE_CHECK: &str = "write-check";
const ADVICE: &str =
    "write s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH";

/// Stores objects by their names. No other module knows the library.
#[derive(Clone)]
pub(crate) struct Bucket {
    place: Arc<Place>,
    prefix: Path,
    retries: Option<Arc<Retries>>,
    /// A hash of the URL, by which members are compared.
    pub(crate) id: u32,
}

enum Place {
    Remote(Box<Store>),
    Directory(PathBuf, LocalFileSystem),
}

impl Bucket {
    /// Takes the credentials and the endpoint from the environment. Connects to nothing.
    pub(crate) fn open(text: &str) -> Result<Bucket, Error> {
        // The text is not repeated, since it may have a password.
        let invalid = |reason: &str| Error::Options(format!("invalid backup URL: {reason}"));
        let url = Url::from_file_path(text.trim()).or_else(|()| Url::parse(text));
        let url = url.map_err(|_| invalid(ADVICE))?;
        if url.authority().contains(['@', ':']) || url.query().or(url.fragment()).is_some() {
            return Err(invalid("credentials, endpoints and options belong in the environment"));
        }
        let prefix = Path::from_url_path(url.path()).map_err(|it| invalid(&it.to_string()))?;
        let place = match (url.scheme(), url.host_str()) {
            ("file", None) => {
                let files = LocalFileSystem::new().with_fsync(true);
                url.to_file_path().ok().map(|path| Place::Directory(path, files))
            }
            (scheme, Some(name)) => Store::open(scheme, name)?.map(|it| Place::Remote(it.into())),
            _ => None,
        };
        let id =
            crc32c::crc32c(format!("{}:{}/{prefix}", url.scheme(), url.authority()).as_bytes());
        Ok(Bucket {
            place: place.ok_or_else(|| invalid(ADVICE))?.into(),
            prefix,
            retries: None,
            id,
        })
    }

    pub(crate) fn is_remote(&self) -> bool {
        matches!(*self.place, Place::Remote(_))
    }

    pub(crate) fn with_retries(self, report: impl Fn(&str) + Send + Sync + 'static) -> Bucket {
        Bucket { retries: Some(Retries::new(report).into()), ..self }
    }

    /// Returns what an object has of `range`, and its whole size.
    pub(crate) async fn get(&self, name: Name, range: Range<usize>) -> Result<(Bytes, u64), Error> {
        let (path, range) = (self.path(name), range.start as u64..range.end as u64);
        match self.read(|| self.get_once(&path, range.clone())).await {
            Err(object_store::Error::NotFound { .. }) => Err(Error::Missing(name.to_string())),
            Err(error) if COLD_CODES.iter().any(|code| describe(&error).contains(code)) => {
                Err(Error::damaged(name, COLD))
            }
            result => result.map_err(failed),
        }
    }

    async fn get_once(&self, path: &Path, range: Range<u64>) -> object_store::Result<(Bytes, u64)> {
        let options = GetOptions { range: Some(range.into()), ..GetOptions::default() };
        let limit = self.limit(SILENCE);
        let result =
            match within(limit, async { Ok(self.store().get_opts(path, options).await) }).await? {
                Ok(result) => result,
                Err(error @ object_store::Error::NotFound { .. }) => return Err(error),
                // An empty object has no range at all.
                Err(error) => match within(limit, self.store().head(path)).await {
                    Ok(object) if object.size == 0 => return Ok((Bytes::new(), 0)),
                    _ => return Err(error),
                },
            };
        let size = result.meta.size;
        if let Place::Directory(..) = *self.place {
            return Ok((result.bytes().await?, size));
        }
        let mut bytes = Vec::with_capacity((result.range.end - result.range.start) as usize);
        let mut chunks = result.into_stream();
        while let Some(chunk) = within(limit, chunks.try_next()).await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes.into(), size))
    }

    /// Fails with `Conflict` if the object exists.
    pub(crate) async fn create(&self, object: &Sealed) -> Result<(), Error> {
        if let Place::Directory(directory, _) = &*self.place {
            // Create the folder here. object_store would make it readable for everybody, and would
            // also create its parents if the mount is missing.
            let folder = directory.join(object.name.timeline.to_string());
            let made = tokio::fs::DirBuilder::new().mode(0o700).create(&folder).await;
            if let Some(error) = made.err().filter(|it| it.kind() != ErrorKind::AlreadyExists) {
                return Err(not_writable(directory, &error));
            }
        }
        self.put(&self.path(object.name), object.chunks.iter().cloned().collect()).await
    }

    /// Succeeds if this process may create objects. A conflict counts as success, because a server
    /// checks the permission first.
    pub(crate) async fn check_writable(&self) -> Result<(), Error> {
        if let Place::Directory(directory, _) = &*self.place {
            tokio::fs::metadata(directory).await.map_err(|it| not_writable(directory, &it))?;
        }
        let text = "Members put this object to check that they could upload the backup.\n";
        match self.put(&self.path(WRITE_CHECK), text.into()).await {
            Err(Error::Conflict) => Ok(()),
            result => result,
        }
    }

    async fn put(&self, path: &Path, payload: PutPayload) -> Result<(), Error> {
        let seconds = (payload.content_length() / MIN_BYTES_PER_SECOND) as u64;
        let limit = self.limit(SILENCE + Duration::from_secs(seconds));
        let put =
            || within(limit, self.store().put_opts(path, payload.clone(), PutMode::Create.into()));
        let result = match (put().await, &*self.place) {
            (Err(error), Place::Remote(store)) if store.adapt_to(&error) => put().await,
            (result, _) => result,
        };
        match result {
            Err(object_store::Error::AlreadyExists { .. }) => Err(Error::Conflict),
            result => result.map(drop).map_err(failed),
        }
    }

    pub(crate) async fn delete(&self, names: &[Name]) -> Result<(), Error> {
        let paths = Vec::from_iter(names.iter().map(|name| Ok(self.path(name))));
        let mut results = self.store().delete_stream(stream::iter(paths).boxed());
        loop {
            match within(self.limit(BULK_TIMEOUT), results.try_next()).await {
                Ok(None) => return Ok(()),
                Ok(Some(_)) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(failed(error)),
            }
        }
    }

    async fn read<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> object_store::Result<T> {
        match (&self.retries, &*self.place) {
            (Some(retries), Place::Remote(_)) => retries.run(attempt).await,
            _ => attempt().await,
        }
    }

    /// The timeout of a request. A local directory has none, because a call of the file system
    /// cannot be cancelled.
    fn limit(&self, limit: Duration) -> Duration {
        if let Place::Remote(_) = *self.place { limit } else { Duration::MAX }
    }

    fn store(&self) -> &dyn ObjectStore {
        match &*self.place {
            Place::Remote(store) => store.client(),
            Place::Directory(_, files) => files,
        }
    }

    fn path(&self, name: impl ToString) -> Path {
        self.prefix.parts().chain(Path::from(name.to_string()).parts()).collect()
    }
}

fn not_writable(directory: &std::path::Path, error: &io::Error) -> Error {
    Error::Bucket(format!("{} must be a writable directory: {error}", directory.display()))
}

fn failed(error: object_store::Error) -> Error {
    Error::Bucket(describe(&error))
}
