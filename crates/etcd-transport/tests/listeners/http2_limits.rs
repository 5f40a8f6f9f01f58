//! Tests of the HTTP/2 limits of one connection.

use httlib_hpack::Encoder;
use tokio::io::AsyncWriteExt;

use crate::http2::{HEADERS, RST_STREAM, connect, frame, request, response};
use crate::member::{Member, listen};

const CANCEL: [u8; 4] = [0, 0, 0, 8];

/// A controller that restarts cancels thousands of calls at once, and goes on with others.
#[tokio::test]
async fn a_connection_outlives_thousands_of_cancelled_requests() {
    const CANCELLED: u32 = 5000;
    let member = Member::client_listener(listen(&["http://127.0.0.1:0"], None));
    let mut stream = connect(&member).await;
    let mut encoder = Encoder::default();
    let mut frames = Vec::new();
    for number in 0..CANCELLED {
        let id = 2 * number + 1;
        frames.extend(request(&mut encoder, id, "localhost", &[], 0));
        frames.extend(frame(RST_STREAM, 0, id, &CANCEL));
    }
    let last = 2 * CANCELLED + 1;
    frames.extend(request(&mut encoder, last, "localhost", &[], 0));
    stream.write_all(&frames).await.expect("sent");
    // Some were answered before they were cancelled.
    while response(&mut stream).await != (HEADERS, last) {}
    member.stop().await;
}

#[tokio::test]
async fn a_megabyte_of_headers_is_accepted() {
    let member = Member::client_listener(listen(&["http://127.0.0.1:0"], None));
    let mut stream = connect(&member).await;
    let long = "x".repeat(1 << 20);
    let request = request(&mut Encoder::default(), 1, "localhost", &[("x-long", &long)], 0);
    stream.write_all(&request).await.expect("sent");
    assert_eq!(response(&mut stream).await, (HEADERS, 1));
    member.stop().await;
}
