//! Makes the library's client from a URL and the environment.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use etcd_input::{MAX_FILE_BYTES, read_file, read_text};
use etcd_transport::pem_certificates;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};

use super::retries::describe;
use crate::Error;

/// How often object_store retries by itself. That covers an outage of about a second.
const MAX_RETRIES: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
/// Each can also be in a file, which the variable with the suffix `_FILE` names. A static pod needs that, since the
/// Kubernetes API shows its variables.
const SECRETS: [&str; 3] =
    ["AWS_SECRET_ACCESS_KEY", "GOOGLE_SERVICE_ACCOUNT_KEY", "AZURE_STORAGE_ACCOUNT_KEY"];
/// Google's key, the longest, has under 3 KiB.
const MAX_SECRET_BYTES: u64 = 1 << 20;
/// The first that is set counts.
const ENDPOINTS: [&str; 5] = [
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT",
    "AZURE_STORAGE_ENDPOINT",
    "AZURE_ENDPOINT",
];

pub(super) trait Client: ObjectStore + PaginatedListStore {}
impl<T: ObjectStore + PaginatedListStore> Client for T {}

/// A bucket of a cloud, or of a server with the same API.
pub(super) struct Store {
    client: Arc<dyn Client>,
    s3: Option<AmazonS3Builder>,
    /// A bucket with Object Lock takes no put without a checksum, and some servers none with one.
    uses_checksums: AtomicBool,
    with_checksums: OnceLock<Option<AmazonS3>>,
}

impl Store {
    /// `None` for an unknown scheme. Connects to nothing.
    pub(super) fn open(scheme: &str, bucket: &str) -> Result<Option<Store>, Error> {
        let prefix = match scheme {
            "s3" => "AWS_",
            "gs" => "GOOGLE_",
            "az" => "AZURE_",
            _ => return Ok(None),
        };
        let variables = Variables::read(prefix).with_secret_files()?;
        variables.check_endpoint()?;
        let (max_retries, retry_timeout) = (MAX_RETRIES, RETRY_TIMEOUT);
        let retry = RetryConfig { max_retries, retry_timeout, ..RetryConfig::default() };
        macro_rules! configured {
            ($builder:ty) => {{
                let builder = <$builder>::from_env().with_retry(retry);
                let builder = builder.with_client_options(variables.client_options()?);
                variables.known().fold(builder, |it, (key, value)| it.with_config(key, value))
            }};
        }
        let mut s3 = None;
        let client = match scheme {
            "s3" => {
                let builder = configured!(AmazonS3Builder).with_bucket_name(bucket);
                shared(s3.insert(builder).clone().build())
            }
            "gs" => shared(configured!(GoogleCloudStorageBuilder).with_bucket_name(bucket).build()),
            _ => shared(configured!(MicrosoftAzureBuilder).with_container_name(bucket).build()),
        };
        let client = client.map_err(|error| {
            let names = Vec::from_iter(variables.values.iter().map(|(name, _)| &**name));
            let cause = describe(&error);
            Error::Options(format!("{cause}: check the variables {prefix}* (set: {names:?})"))
        })?;
        Ok(Some(Store {
            client,
            s3,
            uses_checksums: false.into(),
            with_checksums: OnceLock::new(),
        }))
    }

    pub(super) fn client(&self) -> &dyn Client {
        let build = || self.s3.clone()?.with_checksum_algorithm(Checksum::SHA256).build().ok();
        let is_used = self.uses_checksums.load(Ordering::Relaxed);
        let other = is_used.then(|| self.with_checksums.get_or_init(build).as_ref()).flatten();
        other.map_or(&*self.client, |client| client)
    }

    /// Turns checksums on or off if `error` may be about them, and returns whether it has.
    pub(super) fn adapt_to(&self, error: &object_store::Error) -> bool {
        let text = error.to_string().to_lowercase();
        let signs = ["invalidrequest", "x-amz-checksum", "content-md5"];
        let is_about_them = self.s3.is_some() && signs.iter().any(|it| text.contains(it));
        self.uses_checksums.fetch_xor(is_about_them, Ordering::Relaxed);
        is_about_them
    }
}

fn shared(client: object_store::Result<impl Client>) -> object_store::Result<Arc<dyn Client>> {
    Ok(Arc::new(client?))
}

/// The variables of one provider, without the line end that a secret made by `echo` has.
struct Variables {
    prefix: &'static str,
    values: Vec<(String, String)>,
}

impl Variables {
    fn read(prefix: &'static str) -> Variables {
        let all = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let own = all.filter(|(name, _)| name.starts_with(prefix));
        let values = own.map(|(name, value)| (name, value.trim().to_owned())).collect();
        Variables { prefix, values }
    }

    /// A file replaces the variable of its secret.
    fn with_secret_files(mut self) -> Result<Variables, Error> {
        for secret in SECRETS {
            let variable = format!("{secret}_FILE");
            let Some(path) = self.get(&variable).filter(|it| !it.is_empty()) else { continue };
            // The path is not repeated, since a slip may have put the secret there.
            let value = read_secret(path)
                .map_err(|error| Error::Options(format!("the file of {variable}: {error}")))?;
            self.values.retain(|(name, _)| name != secret);
            self.values.push((secret.to_owned(), value));
        }
        Ok(self)
    }

    fn get(&self, wanted: &str) -> Option<&str> {
        self.values.iter().find(|(name, _)| name == wanted).map(|(_, value)| &**value)
    }

    /// Those that the library has a key for.
    fn known<K: std::str::FromStr>(&self) -> impl Iterator<Item = (K, &str)> {
        self.values.iter().filter_map(|(name, it)| Some((name.to_lowercase().parse().ok()?, &**it)))
    }

    fn check_endpoint(&self) -> Result<(), Error> {
        let Some((name, value)) = ENDPOINTS.iter().find_map(|it| Some((it, self.get(it)?))) else {
            return Ok(());
        };
        let allow = format!("{}ALLOW_HTTP", self.prefix);
        let is_allowed = self
            .get(&allow)
            .or(self.get("AZURE_STORAGE_USE_EMULATOR"))
            .is_some_and(|it| ["1", "true", "on", "yes", "y"].contains(&&*it.to_lowercase()));
        // The value is not repeated, since it may have a password.
        match url::Url::parse(value).as_ref().map(url::Url::scheme) {
            Ok("https") => Ok(()),
            Ok("http") if is_allowed => Ok(()),
            Ok("http") => {
                Err(Error::Options(format!("{name} has no TLS: to accept that, set {allow}=true")))
            }
            _ => Err(Error::Options(format!("{name} is no URL: write https://HOST:PORT"))),
        }
    }

    /// The library's timeout is for a whole request, which a slow link cannot meet.
    fn client_options(&self) -> Result<ClientOptions, Error> {
        let options = ClientOptions::new().with_timeout_disabled();
        let Some(path) = self.get(CA_BUNDLE).filter(|it| !it.is_empty()) else {
            return Ok(options);
        };
        let invalid = |reason: String| Error::Options(format!("{CA_BUNDLE}={path}: {reason}"));
        let pem = read_file(path, MAX_FILE_BYTES).map_err(|error| invalid(error.to_string()))?;
        let certificates = pem_certificates(&pem).map_err(|error| invalid(error.to_string()))?;
        if certificates.is_empty() {
            return Err(invalid("it has no PEM certificate".into()));
        }
        certificates.iter().try_fold(options, |options, der| {
            let certificate = Certificate::from_der(der).map_err(|it| invalid(it.to_string()))?;
            Ok(options.with_root_certificate(certificate))
        })
    }
}

fn read_secret(path: &str) -> io::Result<String> {
    match read_text(path, MAX_SECRET_BYTES)?.trim() {
        "" => Err(io::Error::other("it is empty")),
        secret => Ok(secret.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_from_its_file_as_editors_save_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        for secret in SECRETS {
            let read = || {
                let values = vec![
                    (secret.to_owned(), "replaced".to_owned()),
                    (format!("{secret}_FILE"), file.display().to_string()),
                ];
                let variables = Variables { prefix: "", values }.with_secret_files();
                variables.map(|it| it.get(secret).unwrap().to_owned()).map_err(|it| it.to_string())
            };
            assert!(read().unwrap_err().contains(&format!("{secret}_FILE: No such file")));
            for text in ["key", "key\n", "\u{feff}key\r\n"] {
                std::fs::write(&file, text).unwrap();
                assert_eq!(read().unwrap(), "key");
            }
            for (bytes, cause) in [(&b"\n"[..], "empty"), (b"k\0", "UTF-8"), (b"k\xe9", "UTF-8")] {
                std::fs::write(&file, bytes).unwrap();
                assert!(read().unwrap_err().contains(cause));
            }
            std::fs::remove_file(&file).unwrap();
        }
    }
}
