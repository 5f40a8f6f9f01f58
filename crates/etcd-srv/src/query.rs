//! Asks the name servers for records that the C library does not return in full: PTR and SRV.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use hickory_proto::op::{Edns, Header, Message, MessageType, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use hickory_proto::serialize::binary::BinDecodable as _;

use crate::resolv_conf::ResolvConf;

/// The size of a UDP response that servers are told to keep to, which avoids fragments.
const UDP_PAYLOAD_BYTES: u16 = 1232;
/// The receive buffer is larger, because some servers ignore that size.
const UDP_BUFFER_BYTES: usize = 4096;

/// Returns the records of an absolute name, at least one. A server that fails or refuses is passed over.
pub(crate) fn query(conf: &ResolvConf, name: Name, kind: RecordType) -> io::Result<Vec<RData>> {
    let mut request = Message::query();
    request.metadata.recursion_desired = true;
    let mut edns = Edns::new();
    edns.set_max_payload(UDP_PAYLOAD_BYTES);
    request.add_query(Query::query(name, kind)).set_edns(edns);
    let no_such_host = || io::Error::new(ErrorKind::NotFound, "no such host");
    let mut failure = no_such_host();
    for server in (0..conf.attempts).flat_map(|_| &conf.servers) {
        match exchange(conf, *server, &request) {
            Ok(response) => {
                let records = response.answers.into_iter().map(|record| record.data);
                let records: Vec<_> = records.filter(|data| data.record_type() == kind).collect();
                return if records.is_empty() { Err(no_such_host()) } else { Ok(records) };
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                failure = io::Error::new(ErrorKind::TimedOut, format!("{server}: timed out"));
            }
            Err(error) => failure = io::Error::new(error.kind(), format!("{server}: {error}")),
        }
    }
    Err(failure)
}

/// Returns a server's response if it settles the question.
fn exchange(conf: &ResolvConf, server: SocketAddr, request: &Message) -> io::Result<Message> {
    let by_udp = if conf.only_tcp { None } else { over_udp(server, request, conf.timeout)? };
    let response = match by_udp {
        Some(response) => response,
        None => over_tcp(server, request, conf.timeout)?,
    };
    let metadata = &response.metadata;
    let is_referral =
        response.answers.is_empty() && !metadata.authoritative && !metadata.recursion_available;
    match metadata.response_code {
        ResponseCode::NoError if is_referral => Err(io::Error::other("lame referral")),
        ResponseCode::NoError | ResponseCode::NXDomain => Ok(response),
        code => Err(io::Error::other(code.to_string())),
    }
}

/// Returns `None` if the response is truncated.
fn over_udp(server: SocketAddr, request: &Message, limit: Duration) -> io::Result<Option<Message>> {
    let deadline = Instant::now() + limit;
    let socket = udp_socket_to(server)?;
    socket.send(&request.to_vec().map_err(io::Error::other)?)?;
    let mut buffer = [0; UDP_BUFFER_BYTES];
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::WouldBlock.into());
        }
        socket.set_read_timeout(Some(left))?;
        let length = match socket.recv(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            received => received?,
        };
        let bytes = &buffer[..length];
        // A truncated response may end within a record.
        if Header::from_bytes(bytes).is_ok_and(|header| header.metadata.truncation) {
            return Ok(None);
        }
        // Anything else is stray or forged.
        if let Some(response) = response_to(request, bytes) {
            return Ok(Some(response));
        }
    }
}

fn over_tcp(server: SocketAddr, request: &Message, limit: Duration) -> io::Result<Message> {
    let bytes = request.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect_timeout(&server, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.write_all(&[&length.to_be_bytes(), &bytes[..]].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes)?;
    response_to(request, &bytes).ok_or_else(|| io::Error::other("invalid response"))
}

fn response_to(request: &Message, bytes: &[u8]) -> Option<Message> {
    Message::from_vec(bytes).ok().filter(|response| {
        response.metadata.message_type == MessageType::Response
            && response.metadata.id == request.metadata.id
            && response.queries == request.queries
    })
}

/// Connects a UDP socket. This sends nothing, but fails without a route.
pub(crate) fn udp_socket_to(address: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    Ok(socket)
}
