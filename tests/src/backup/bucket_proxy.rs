//! An HTTP proxy in front of a bucket, which fails, delays and drops requests.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// What happens to requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketFault {
    /// Nothing.
    None,
    /// One in four gets status 503, is delayed, is dropped, or loses all or half of its response.
    Flaky,
    /// They wait until the fault ends.
    Hanging,
    /// All get status 403.
    Forbidden,
    /// Puts get status 507.
    Full,
    /// Deletions get status 403.
    AppendOnly,
    /// All get status 503.
    Unavailable,
    /// Puts of a base get status 507.
    NoBases,
    /// Puts without a checksum get status 400, as under Object Lock. The folder `prod` also has the
    /// name `prod//snapshot.db`, which its listing shows.
    LockedAndShared,
}

/// A flaky bucket disturbs one request in this many in each of its ways.
const FLAKY_ONE_IN: u32 = 20;
const MAX_DELAY_MS: u64 = 500;

/// Sends a request to the bucket, and returns the response.
type Bucket = dyn Fn(&[u8]) -> io::Result<Vec<u8>> + Send + Sync;

/// It serves until the process ends.
#[derive(Clone)]
pub struct BucketProxy {
    /// Where it listens.
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    fault: Mutex<BucketFault>,
    fault_changed: Condvar,
    bucket: Box<Bucket>,
}

impl BucketProxy {
    /// Listens on `host`, and forwards to `server`.
    pub fn start(host: IpAddr, server: SocketAddr) -> BucketProxy {
        BucketProxy::before(Box::new(move |request| forward(request, server)), host, 0)
    }

    /// Listens on `host`. The seed decides which requests a flaky bucket disturbs.
    pub(super) fn before(bucket: Box<Bucket>, host: IpAddr, seed: u64) -> BucketProxy {
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let fault = Mutex::new(BucketFault::None);
        let shared = Arc::new(Shared { fault, fault_changed: Condvar::new(), bucket });
        let proxy = BucketProxy { address, shared };
        let serving = proxy.clone();
        thread::spawn(move || {
            let mut random = StdRng::seed_from_u64(seed);
            for client in listener.incoming().flatten() {
                let proxy = serving.clone();
                let luck = random.random_range(0..FLAKY_ONE_IN);
                let delay = Duration::from_millis(random.random_range(0..MAX_DELAY_MS));
                thread::spawn(move || proxy.serve(client, luck, delay));
            }
        });
        proxy
    }

    /// Sets what happens to later requests.
    pub fn set(&self, fault: BucketFault) {
        *self.lock() = fault;
        self.shared.fault_changed.notify_all();
    }

    /// What happens to requests now.
    pub fn fault(&self) -> BucketFault {
        *self.lock()
    }

    fn lock(&self) -> MutexGuard<'_, BucketFault> {
        self.shared.fault.lock().expect("no holder panics")
    }

    /// `luck` and `delay` count only while the bucket is flaky.
    fn serve(&self, mut client: TcpStream, luck: u32, delay: Duration) -> io::Result<()> {
        let request = read_request(&client)?;
        let hangs = |fault: &mut BucketFault| *fault == BucketFault::Hanging;
        let fault =
            *self.shared.fault_changed.wait_while(self.lock(), hangs).expect("no holder panics");
        let luck = (fault == BucketFault::Flaky).then_some(luck);
        let has = |part: &str| String::from_utf8_lossy(&request).contains(part);
        if fault == BucketFault::LockedAndShared {
            if request.starts_with(b"PUT") && !has("x-amz-checksum-") {
                return respond(client, 400, "<Error><Code>InvalidRequest</Code></Error>");
            } else if has("prefix=prod%2F ") || has("prefix=prod%2F&") {
                let folder = "<CommonPrefixes><Prefix>prod//</Prefix></CommonPrefixes>";
                return respond(
                    client,
                    200,
                    &format!("<ListBucketResult>{folder}</ListBucketResult>"),
                );
            }
        }
        let status = match (fault, &request[..3]) {
            (BucketFault::Unavailable, _) => Some(503),
            (BucketFault::NoBases, b"PUT") if has("-part-") => Some(507),
            (BucketFault::Forbidden, _) | (BucketFault::AppendOnly, b"DEL" | b"POS") => Some(403),
            (BucketFault::Full, b"PUT") => Some(507),
            _ => (luck == Some(0)).then_some(503),
        };
        if let Some(status) = status {
            return respond(client, status, "");
        }
        match luck {
            Some(1) => return Ok(()),
            Some(2) => thread::sleep(delay),
            _ => {}
        }
        let response = (self.shared.bucket)(&request)?;
        match luck {
            Some(3) => Ok(()),
            Some(4) => client.write_all(&response[..response.len() / 2]),
            _ => client.write_all(&response),
        }
    }
}

/// Ends the head of a message, and makes it the last of its connection.
pub(super) const CLOSE: &str = "connection: close\r\n\r\n";

fn respond(mut client: TcpStream, status: u16, body: &str) -> io::Result<()> {
    write!(client, "HTTP/1.1 {status} \r\ncontent-length: {}\r\n{CLOSE}{body}", body.len())
}

pub(super) fn read_request(client: &TcpStream) -> io::Result<Vec<u8>> {
    let (mut reader, mut head, mut body) = (BufReader::new(client), String::new(), Vec::new());
    for line in reader.by_ref().lines() {
        let line = line?;
        if line.is_empty() {
            break;
        }
        if let Some(length) = line.strip_prefix("content-length: ") {
            body.resize(length.parse().map_err(io::Error::other)?, 0);
        }
        head.extend([&line, "\r\n"]);
    }
    reader.read_exact(&mut body)?;
    Ok([head.as_bytes(), CLOSE.as_bytes(), &body].concat())
}

fn forward(request: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let mut server = TcpStream::connect(server)?;
    server.write_all(request)?;
    read_response(&server)
}

/// Stops at the response's `Content-Length`, because SeaweedFS sometimes leaves the connection open.
fn read_response(server: &TcpStream) -> io::Result<Vec<u8>> {
    let (mut reader, mut response, mut length) = (BufReader::new(server), Vec::new(), u64::MAX);
    for line in reader.by_ref().lines() {
        let line = line?;
        write!(response, "{line}\r\n")?;
        if line.is_empty() {
            break;
        }
        if let Some(text) = line.strip_prefix("Content-Length: ") {
            length = text.parse().map_err(io::Error::other)?;
        }
    }
    reader.take(length).read_to_end(&mut response)?;
    Ok(response)
}
