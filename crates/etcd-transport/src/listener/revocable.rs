//! Closes the open connections of revoked certificates.
//!
//! Their streams fail, because after an upgrade, as to a WebSocket, the listener has no task that it could end.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::sleep;

use crate::tls::certificate::Chain;
use crate::tls::revocation::{LoadedList, RevocationList};

/// How often the open connections are compared with the list.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The connections with a certificate, of a listener that has a revocation list.
pub(super) struct RevocableConnections {
    list: Arc<RevocationList>,
    /// Each check removes those that have ended.
    open: Mutex<Vec<Weak<Access>>>,
}

/// Whether one connection may go on.
pub(super) struct Access {
    serials: Vec<Vec<u8>>,
    is_revoked: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

/// A stream that fails once its access is revoked.
pub(super) struct RevocableStream<S> {
    pub(super) stream: S,
    /// `None` without a certificate or a list.
    pub(super) access: Option<Arc<Access>>,
}

impl RevocableConnections {
    pub(super) fn new(list: Arc<RevocationList>) -> Arc<RevocableConnections> {
        Arc::new(RevocableConnections { list, open: Mutex::default() })
    }

    /// Adds a connection whose handshake has accepted these certificates.
    pub(super) fn add(&self, chain: &Chain) -> Arc<Access> {
        let access = Arc::new(Access {
            serials: chain.serial_numbers().expect("the handshake has parsed the certificates"),
            is_revoked: AtomicBool::new(false),
            reader: AtomicWaker::new(),
            writer: AtomicWaker::new(),
        });
        self.open.lock().push(Arc::downgrade(&access));
        access
    }

    /// Runs until it is dropped. It also checks against an unchanged list, since a handshake may have passed the one before.
    pub(super) async fn keep_checking(self: Arc<Self>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let list = self.list.current().await;
            for (serial, connections) in self.close_revoked(&list) {
                tracing::warn!(
                    serial,
                    connections,
                    "closed the connections of a revoked certificate"
                );
            }
        }
    }

    /// Returns how many connections it has closed for each serial number.
    fn close_revoked(&self, list: &LoadedList) -> BTreeMap<String, usize> {
        let mut closed = BTreeMap::new();
        self.open.lock().retain(|access| {
            let Some(access) = access.upgrade() else { return false };
            let Some(serial) = list.find(&access.serials) else { return true };
            *closed.entry(serial).or_default() += 1;
            access.revoke();
            false
        });
        closed
    }
}

impl Access {
    fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Release);
        self.reader.wake();
        self.writer.wake();
    }
}

impl<S: Unpin> RevocableStream<S> {
    fn poll_unless_revoked<T>(
        &mut self,
        cx: &mut Context<'_>,
        waker_of: fn(&Access) -> &AtomicWaker,
        poll: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Some(access) = &self.access {
            waker_of(access).register(cx.waker());
            if access.is_revoked.load(Ordering::Acquire) {
                return Poll::Ready(Err(io::Error::other("the client's certificate is revoked")));
            }
        }
        poll(Pin::new(&mut self.stream), cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for RevocableStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_unless_revoked(cx, |it| &it.reader, |stream, cx| stream.poll_read(cx, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RevocableStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_unless_revoked(cx, |it| &it.writer, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_unless_revoked(
            cx,
            |it| &it.writer,
            |stream, cx| stream.poll_write_vectored(cx, slices),
        )
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_unless_revoked(cx, |it| &it.writer, S::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_unless_revoked(cx, |it| &it.writer, S::poll_shutdown)
    }
}

#[cfg(test)]
mod tests {
    use etcd_test_certificates::Authority;
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    #[tokio::test]
    async fn only_a_readable_list_that_names_a_certificate_closes_its_connections() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new(directory.path(), "ca");
        let file = directory.path().join("list");
        let connections = RevocableConnections::new(RevocationList::new(&file));
        let certificate = authority.issue_numbered("client", 77).certificate;
        let chain = Chain([CertificateDer::from_pem_file(certificate).unwrap()].into());
        let access = connections.add(&chain);
        drop(connections.add(&chain));
        let check = async || connections.close_revoked(&*connections.list.current().await);

        assert!(check().await.is_empty(), "the list is missing");
        assert_eq!(connections.open.lock().len(), 1, "the ended connection is forgotten");
        let naming = authority.revocation_list(77);
        for harmless in [&naming[..naming.len() - 1], b"", &authority.revocation_list(78)] {
            std::fs::write(&file, harmless).unwrap();
            assert!(check().await.is_empty() && !access.is_revoked.load(Ordering::Acquire));
        }
        std::fs::write(&file, naming).unwrap();
        assert_eq!(check().await, BTreeMap::from([("4d".to_owned(), 1)]));
        assert!(access.is_revoked.load(Ordering::Acquire));
    }
}
