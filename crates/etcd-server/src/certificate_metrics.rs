//! Exposes when the certificates of this member expire, and how many handshakes it has refused.

use etcd_transport::{ClientTls, ServerTls};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, IntGaugeVec, Opts, Registry};

use crate::tls::TlsConfigs;

pub(crate) struct CertificateMetrics {
    client: Option<ServerTls>,
    peer: Option<ServerTls>,
    dialer: ClientTls,
    expiry: IntGaugeVec,
    /// It only describes the metric. The listeners have the counts.
    refusals: IntCounterVec,
}

impl CertificateMetrics {
    pub(crate) fn new(tls: &TlsConfigs) -> CertificateMetrics {
        let options = Opts::new(
            "etcd_tls_certificate_expiration_timestamp_seconds",
            "When the first certificate of a TLS file in use expires, in Unix time.",
        );
        CertificateMetrics {
            client: tls.client.clone(),
            peer: tls.peer.clone(),
            dialer: tls.dialer.clone(),
            expiry: IntGaugeVec::new(options, &["file"]).expect("the names are valid"),
            refusals: refusals(),
        }
    }

    pub(crate) fn register(self, registry: &Registry) {
        registry.register(Box::new(self)).expect("it is registered once");
    }
}

impl Collector for CertificateMetrics {
    fn desc(&self) -> Vec<&Desc> {
        [self.expiry.desc(), self.refusals.desc()].concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let [client, peer] =
            [&self.client, &self.peer].map(|tls| tls.as_ref().map(ServerTls::expiry));
        let dialer = self.dialer.expiry();
        for (file, seconds) in [
            ("cert-file", client.and_then(|client| client.certificate)),
            ("trusted-ca-file", client.and_then(|client| client.authority)),
            ("peer-cert-file", peer.and_then(|peer| peer.certificate)),
            ("peer-client-cert-file", dialer.certificate),
            ("peer-trusted-ca-file", dialer.authority),
        ] {
            if let Some(seconds) = seconds {
                self.expiry.with_label_values(&[file]).set(seconds);
            }
        }
        let refusals = refusals();
        for (listener, tls) in [("client", &self.client), ("peer", &self.peer)] {
            if let Some(tls) = tls {
                refusals.with_label_values(&[listener]).inc_by(tls.refused_handshakes());
            }
        }
        [self.expiry.collect(), refusals.collect()].concat()
    }
}

fn refusals() -> IntCounterVec {
    let options = Opts::new(
        "etcd_tls_refused_handshakes_total",
        "TLS handshakes that have failed at a listener, apart from mere disconnects.",
    );
    IntCounterVec::new(options, &["listener"]).expect("the names are valid")
}
