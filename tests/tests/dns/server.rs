//! A DNS server with the records of one domain, on the bridge between the members.

use etcd_tests::cluster::ADDRESSES;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::{A, PTR, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The server listens on the bridge's own address.
pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 52, 1);

/// The members are the hosts `m1` to `m3` of this domain.
pub(crate) const DOMAIN: &str = "cluster.test";

/// The server refuses all questions about this domain, which is the first of the search list.
const REFUSED_DOMAIN: &str = "other.test.";

const DNS_PORT: u16 = 53;
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
/// How long records may be cached, in seconds.
const TTL: u32 = 1;
/// How often the thread checks whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A server that answers until it is dropped.
pub(crate) struct Server {
    is_running: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts a server that lists all members under each of `services`, such as
    /// `_etcd-server._tcp`.
    pub(crate) fn start(services: &[&str]) -> Server {
        let socket = UdpSocket::bind((ADDRESS, DNS_PORT)).expect("the port is free on the bridge");
        socket.set_read_timeout(Some(POLL_INTERVAL)).expect("a time above zero");
        let listener = TcpListener::bind((ADDRESS, DNS_PORT)).expect("the port is free for TCP");
        listener.set_nonblocking(true).expect("a listener");
        let services: Vec<Name> =
            services.iter().map(|service| name(&format!("{service}.{DOMAIN}."))).collect();
        let is_running = Arc::new(AtomicBool::new(true));
        let keep_running = is_running.clone();
        let thread = std::thread::spawn(move || {
            let mut packet = [0; 4096];
            while keep_running.load(Ordering::Relaxed) {
                // Clients may be gone.
                if let Ok((stream, _)) = listener.accept() {
                    let _ = respond_by_tcp(stream, &services);
                }
                let Ok((length, client)) = socket.recv_from(&mut packet) else { continue };
                let mut response = respond(&packet[..length], &services);
                // Reverse lookups must go on with TCP, as when an address has very many names.
                if response.answers.iter().any(|record| record.record_type() == RecordType::PTR) {
                    response.answers.truncate(1);
                    response.metadata.truncation = true;
                }
                let _ = socket.send_to(&response.to_vec().expect("a small answer"), client);
            }
        });
        Server { is_running, thread: Some(thread) }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.is_running.store(false, Ordering::Relaxed);
        let ended = self.thread.take().map(JoinHandle::join);
        assert!(ended.is_none_or(|ended| ended.is_ok()) || std::thread::panicking());
    }
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).expect("a name")
}

fn respond_by_tcp(mut stream: TcpStream, services: &[Name]) -> io::Result<()> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut packet = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut packet)?;
    let response = respond(&packet, services).to_vec().expect("a small answer");
    let length = u16::try_from(response.len()).expect("a small answer");
    stream.write_all(&[&length.to_be_bytes(), &response[..]].concat())
}

fn respond(packet: &[u8], services: &[Name]) -> Message {
    let request = Message::from_vec(packet).expect("members send valid queries");
    let query = request.queries.first().expect("a question").clone();
    let mut response = Message::response(request.metadata.id, request.metadata.op_code);
    response.metadata.recursion_desired = request.metadata.recursion_desired;
    response.metadata.recursion_available = true;
    response.add_query(query.clone());
    let queried = query.name.to_lowercase();
    let member_number = (1..=3).find(|number| name(&format!("m{number}.{DOMAIN}.")) == queried);
    let reverse = ADDRESSES.iter().position(|address| Name::from(*address) == queried);
    match (query.query_type, member_number.or(reverse.map(|at| at + 1))) {
        _ if name(REFUSED_DOMAIN).zone_of(&queried) => {
            response.metadata.response_code = ResponseCode::Refused;
        }
        // Each Service of Kubernetes gives a pod a name.
        (RecordType::PTR, Some(number)) => {
            for domain in ["clients.test", DOMAIN] {
                let record = RData::PTR(PTR(name(&format!("m{number}.{domain}."))));
                response.add_answer(Record::from_rdata(query.name.clone(), TTL, record));
            }
        }
        (RecordType::SRV, _) if services.contains(&queried) => {
            let is_for_clients = queried.to_ascii().starts_with("_etcd-client");
            let port = if is_for_clients { CLIENT_PORT } else { PEER_PORT };
            for number in 1..=3 {
                let target = name(&format!("m{number}.{DOMAIN}."));
                let record = RData::SRV(SRV::new(0, 0, port, target));
                response.add_answer(Record::from_rdata(query.name.clone(), TTL, record));
            }
        }
        (RecordType::A, Some(number)) => {
            let record = RData::A(A(ADDRESSES[number - 1]));
            response.add_answer(Record::from_rdata(query.name.clone(), TTL, record));
        }
        // A member has no records of other types.
        (_, Some(_)) => {}
        _ => response.metadata.response_code = ResponseCode::NXDomain,
    }
    response
}
