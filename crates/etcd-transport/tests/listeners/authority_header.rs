//! Tests of requests with a malformed `:authority`, as some of etcd's clients send it.

use httlib_hpack::Encoder;
use tokio::io::AsyncWriteExt;

use crate::http2::{END_HEADERS, END_STREAM, HEADERS, connect, frame, request, response};
use crate::member::{Member, listen};

async fn check_answered(authority: &str) {
    let member = Member::client_listener(listen(&["http://127.0.0.1:0"], None));
    let indexed = Encoder::BEST_FORMAT | Encoder::WITH_INDEXING;
    for flags in [0, Encoder::HUFFMAN_VALUE, indexed, indexed | Encoder::HUFFMAN_VALUE] {
        let mut stream = connect(&member).await;
        let mut encoder = Encoder::default();
        // With indexing, the second request refers to the dynamic table instead of repeating the
        // value.
        for id in [1, 3] {
            let request = request(&mut encoder, id, authority, &[], flags);
            stream.write_all(&request).await.expect("sent");
            assert_eq!(response(&mut stream).await, (HEADERS, id), "{authority}, {flags}");
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn a_request_to_a_url_is_answered() {
    check_answered("http://127.0.0.1:1").await;
}

#[tokio::test]
async fn a_request_to_a_socket_file_is_answered() {
    check_answered("%2Ftmp%2Fx.sock").await;
}

#[tokio::test]
async fn a_request_to_a_list_of_endpoints_is_answered() {
    check_answered("#initially=[http://127.0.0.1:1;http://[::1]:2]").await;
}

#[tokio::test]
async fn a_request_to_an_authority_is_answered() {
    check_answered("localhost:1").await;
}

#[tokio::test]
async fn a_request_with_an_empty_authority_is_answered() {
    check_answered("").await;
    let member = Member::client_listener(listen(&["http://127.0.0.1:0"], None));
    // Go's form, a literal value, and one for the dynamic table, to which the last form refers.
    let forms: [&[u8]; 4] = [b"\x81", b"\x01\x00", b"\x41\x80", b"\xbe"];
    let mut stream = connect(&member).await;
    for (authority, id) in forms.into_iter().zip([1, 3, 5, 7]) {
        let block = [b"\x82\x86\x04\x04/who", authority].concat();
        stream
            .write_all(&frame(HEADERS, END_STREAM | END_HEADERS, id, &block))
            .await
            .expect("sent");
        assert_eq!(response(&mut stream).await, (HEADERS, id), "{authority:?}");
    }
    member.stop().await;
}
