//! Tests of the HTTP/2 limits of one connection.

use httlib_hpack::Encoder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::http2::{HEADERS, RST_STREAM, SETTINGS, connect, frame, request, response};
use crate::member::{Member, TIMEOUT, listen};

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

#[tokio::test]
async fn a_flood_of_settings_closes_its_connection() {
    let member = Member::client_listener(listen(&["http://127.0.0.1:0"], None));
    let mut stream = connect(&member).await;
    let initial_window = [0, 4, 0, 1, 0, 0];
    // The member may close the connection before all frames are sent.
    let _ = stream.write_all(&frame(SETTINGS, 0, 0, &initial_window).repeat(10_000)).await;
    let closed = timeout(TIMEOUT, stream.read_to_end(&mut Vec::new())).await.is_ok();
    assert!(closed, "the connection is still open");
}
