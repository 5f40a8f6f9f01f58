//! Finds endpoints in the SRV records of a domain.

use etcd_cli::Failure;
use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;

use crate::Result;

/// The client URLs of a domain, those with TLS first. `name` selects one of several clusters.
pub(crate) async fn endpoints(domain: &str, name: &str) -> Result<Vec<String>> {
    let resolver = TokioResolver::builder_tokio()?.build()?;
    let suffix = if name.is_empty() { String::new() } else { format!("-{name}") };
    let (mut urls, mut errors) = (Vec::new(), Vec::new());
    for (scheme, service) in [("https", "etcd-client-ssl"), ("http", "etcd-client")] {
        let service = format!("_{service}{suffix}._tcp.{domain}");
        match resolver.srv_lookup(&service).await {
            Ok(response) => {
                let records = response.answers().iter().filter_map(|record| match &record.data {
                    RData::SRV(srv) => Some((srv.priority, srv.target.to_ascii(), srv.port)),
                    _ => None,
                });
                let mut records: Vec<_> = records.collect();
                records.sort();
                urls.extend(
                    records.iter().map(|(_, host, port)| format!("{scheme}://{host}:{port}")),
                );
            }
            Err(error) if error.is_no_records_found() => {
                errors.push(format!("lookup {service}: no such host"))
            }
            Err(error) => errors.push(format!("lookup {service}: {error}")),
        }
    }
    if urls.is_empty() {
        return Err(Failure::error(format!("dns lookup errors: {}", errors.join(" and "))));
    }
    Ok(urls)
}
