//! An imitation of an S3 bucket with versioning, an archive tier and a clock of its own.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use url::Url;

use super::Archive;
use super::bucket_proxy::{BucketProxy, CLOSE, read_request};
use super::s3_server::{BUCKET, CREDENTIAL};
use crate::wait::eventually;

const PAGE_OBJECTS: usize = 50;

/// It serves on loopback until the process ends.
#[derive(Clone)]
pub struct VersionedBucket {
    address: SocketAddr,
    shared: Arc<(Mutex<BucketContents>, Condvar)>,
}

/// What a test can read and change of a [`VersionedBucket`].
#[derive(Default)]
pub struct BucketContents {
    /// `None` is a delete marker.
    entries: BTreeMap<String, Option<StoredObject>>,
    /// How far its clock is ahead of the machine's.
    pub offset_seconds: i64,
    /// Whether the last page of a listing has an empty token.
    pub sends_empty_token: bool,
    /// Whether a listing waits while it would step over the first delete marker.
    pub stalls_full_listings: bool,
    /// Whether a put replaces an object, whatever its condition.
    pub ignores_conditions: bool,
    /// While this is set, puts fail, and the first of each name waits here for [`BucketContents::deliver`].
    pub delayed_puts: Option<BTreeMap<String, Vec<u8>>>,
    /// The requests of members.
    pub requests: usize,
    /// The delete markers that their listings have stepped over.
    pub passed_markers: usize,
}

/// An object of a [`VersionedBucket`].
pub struct StoredObject {
    /// Its contents.
    pub bytes: Vec<u8>,
    /// When it was put, by the bucket's clock.
    pub modified: DateTime<Utc>,
    /// The code with which a get is refused. An archive tier answers `InvalidObjectState`.
    pub refusal: Option<&'static str>,
}

/// The status, further header lines, and the body.
type Response = (u16, String, Vec<u8>);

impl VersionedBucket {
    /// Starts an empty bucket.
    pub fn start() -> VersionedBucket {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let bucket = VersionedBucket { address, shared: Arc::default() };
        let serving = bucket.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let bucket = serving.clone();
                thread::spawn(move || bucket.serve(client));
            }
        });
        bucket
    }

    /// Its archive, for members.
    pub fn archive(&self) -> Archive {
        Archive::in_bucket(self.address)
    }

    /// The same for a reader, whose requests are not counted.
    pub fn uncounted_archive(&self) -> Archive {
        self.archive().with("AWS_ACCESS_KEY_ID", "reader")
    }

    /// Starts a proxy for it on `host`. The seed decides which requests fail.
    pub fn proxy(&self, host: IpAddr, seed: u64) -> BucketProxy {
        let bucket = self.clone();
        BucketProxy::before(Box::new(move |request| bucket.respond(request)), host, seed)
    }

    /// Reads or changes it between two requests.
    pub fn with<T>(&self, change: impl FnOnce(&mut BucketContents) -> T) -> T {
        let result = change(&mut self.lock());
        self.shared.1.notify_all();
        result
    }

    /// The name of the last object that has `part`.
    pub fn last(&self, part: &str) -> String {
        self.lock().last(part).expect("an object").to_owned()
    }

    /// Waits until that is another than `name`. Polling would make hundreds of uploads slow.
    #[track_caller]
    pub fn wait_for_next(&self, part: &str, name: &str) {
        eventually(&format!("an object after {name}"), || {
            let is_same = |it: &mut BucketContents| it.last(part) == Some(name);
            let wait =
                self.shared.1.wait_timeout_while(self.lock(), Duration::from_secs(1), is_same);
            (!wait.expect("no holder panics").1.timed_out()).then_some(())
        });
    }

    fn lock(&self) -> MutexGuard<'_, BucketContents> {
        self.shared.0.lock().expect("no holder panics")
    }

    fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        let response = self.respond(&read_request(&client)?)?;
        client.write_all(&response)
    }

    fn respond(&self, request: &[u8]) -> io::Result<Vec<u8>> {
        let end = request.windows(CLOSE.len()).position(|it| it == CLOSE.as_bytes());
        let (head, body) = request.split_at(end.expect("a head") + CLOSE.len());
        let head = String::from_utf8_lossy(head);
        let [method, target, ..] = head.split(' ').collect::<Vec<_>>()[..] else {
            return Ok(Vec::new());
        };
        let url = Url::parse(&format!("http://bucket{target}")).map_err(io::Error::other)?;
        let key = url.path().strip_prefix(&format!("/{BUCKET}/")).unwrap_or_default();
        let is_counted = head.contains(&format!("Credential={CREDENTIAL}/"));
        self.lock().requests += usize::from(is_counted);
        let (status, headers, body) = match method {
            "PUT" => self.with(|it| it.put(key, body)),
            "POST" => self.lock().delete(&String::from_utf8_lossy(body)),
            "GET" if key.is_empty() => self.list(&url, is_counted),
            _ => self.lock().get(key, &head),
        };
        let length = body.len();
        let head = format!("HTTP/1.1 {status} \r\netag: \"1\"\r\ncontent-length: {length}\r\n");
        let body = if method == "HEAD" { &[] } else { &body[..] };
        Ok([format!("{head}{headers}{CLOSE}").as_bytes(), body].concat())
    }

    fn list(&self, url: &Url, is_counted: bool) -> Response {
        let query = BTreeMap::from_iter(url.query_pairs().into_owned());
        let mut contents = self.lock();
        loop {
            let (xml, markers) = contents.page(&query);
            let first = contents.entries.iter().find(|(_, entry)| entry.is_none());
            let is_full = first.is_some_and(|(name, _)| markers.first() == Some(name));
            if !(is_full && contents.stalls_full_listings) {
                contents.passed_markers += if is_counted { markers.len() } else { 0 };
                return (200, String::new(), xml.into());
            }
            contents = self.shared.1.wait(contents).expect("no holder panics");
        }
    }
}

impl BucketContents {
    /// The objects whose names have `part`, in order.
    pub fn objects(&mut self, part: &str) -> Vec<(&str, &mut StoredObject)> {
        let entries = self.entries.iter_mut().filter(|(name, _)| name.contains(part));
        entries.filter_map(|(name, entry)| Some((&**name, entry.as_mut()?))).collect()
    }

    /// Lets delayed puts arrive.
    pub fn deliver(&mut self, puts: &BTreeMap<String, Vec<u8>>) {
        for (key, bytes) in puts {
            self.put(key, bytes);
        }
    }

    /// The time on its clock.
    pub fn now(&self) -> DateTime<Utc> {
        Utc::now() + TimeDelta::seconds(self.offset_seconds)
    }

    fn last(&self, part: &str) -> Option<&str> {
        let last =
            self.entries.iter().rfind(|(name, entry)| entry.is_some() && name.contains(part));
        last.map(|(name, _)| &**name)
    }

    fn put(&mut self, key: &str, bytes: &[u8]) -> Response {
        if let Some(delayed) = &mut self.delayed_puts {
            delayed.entry(key.to_owned()).or_insert_with(|| bytes.to_vec());
            return refusal(503, "SlowDown");
        } else if !self.ignores_conditions && matches!(self.entries.get(key), Some(Some(_))) {
            return refusal(412, "PreconditionFailed");
        }
        let object = StoredObject { bytes: bytes.to_vec(), modified: self.now(), refusal: None };
        self.entries.insert(key.to_owned(), Some(object));
        (200, String::new(), Vec::new())
    }

    fn delete(&mut self, request: &str) -> Response {
        let mut xml = String::new();
        for (key, _) in request.split("<Key>").filter_map(|it| it.split_once("</Key>")) {
            self.entries.insert(key.to_owned(), None);
            xml += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        (200, String::new(), format!("<DeleteResult>{xml}</DeleteResult>").into())
    }

    fn get(&self, key: &str, head: &str) -> Response {
        let Some(Some(object)) = self.entries.get(key) else { return refusal(404, "NoSuchKey") };
        if let Some(code) = object.refusal {
            return refusal(403, code);
        }
        let range = head.lines().find_map(|it| it.strip_prefix("range: bytes=")?.split_once('-'));
        let size = object.bytes.len();
        let (first, last) = range.unwrap_or(("0", "0"));
        let [first, last] = [first, last].map(|it| it.parse().unwrap_or(0).min(size - 1));
        let date = object.modified.to_rfc2822();
        let headers =
            format!("last-modified: {date}\r\ncontent-range: bytes {first}-{last}/{size}\r\n");
        (206, headers, object.bytes[first..=last].to_vec())
    }

    /// Also returns the delete markers that it has stepped over.
    fn page(&self, query: &BTreeMap<String, String>) -> (String, Vec<String>) {
        let get = |name: &str| query.get(name).map_or("", String::as_str);
        let prefix = get("prefix");
        let after = get("start-after").max(get("continuation-token"));
        let mut rows = Vec::new();
        let mut markers = Vec::new();
        let mut token = self.sends_empty_token.then_some("");
        for (name, entry) in self.entries.iter().filter(|(name, _)| name.as_str() > after) {
            let Some(rest) = name.strip_prefix(prefix) else { continue };
            rows.push(match (rest.split_once('/'), entry) {
                (Some((folder, _)), _) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
                }
                (None, Some(StoredObject { bytes, modified, .. })) => format!(
                    "<Contents><Key>{name}</Key><Size>{}</Size><LastModified>{}</LastModified></Contents>",
                    bytes.len(),
                    modified.to_rfc3339()
                ),
                (None, None) => {
                    markers.push(name.clone());
                    continue;
                }
            });
            rows.dedup();
            if rows.len() == get("max-keys").parse().unwrap_or(PAGE_OBJECTS) {
                token = Some(name);
                break;
            }
        }
        rows.extend(token.map(|it| format!("<NextContinuationToken>{it}</NextContinuationToken>")));
        (format!("<ListBucketResult>{}</ListBucketResult>", rows.concat()), markers)
    }
}

fn refusal(status: u16, code: &str) -> Response {
    (status, String::new(), format!("<Error><Code>{code}</Code></Error>").into())
}
