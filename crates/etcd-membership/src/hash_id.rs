//! Computes ids as etcd does: the first eight bytes of a SHA-1.

use crate::{ClusterId, MemberId, PeerUrls};
use sha1::{Digest, Sha1};

/// The id of a member with these peer URLs.
///
/// For a member of the initial cluster, `token` is the cluster's token. For a member that is added to a
/// running cluster it is empty, and `unix_seconds` is the current time, so that the same URLs get another
/// id if they are added again. The hash covers the sorted URLs without separator, the token, and the
/// seconds as decimal text.
#[must_use]
pub fn member_id(peer_urls: &PeerUrls, token: &str, unix_seconds: Option<u64>) -> MemberId {
    let mut hash = Sha1::new();
    for url in peer_urls.iter() {
        hash.update(url.as_bytes());
    }
    hash.update(token.as_bytes());
    if let Some(seconds) = unix_seconds {
        hash.update(seconds.to_string().as_bytes());
    }
    MemberId(first_eight_bytes(hash))
}

/// The id of the cluster with these initial members, in any order.
#[must_use]
pub fn cluster_id(ids: impl IntoIterator<Item = MemberId>) -> ClusterId {
    let mut ids: Vec<MemberId> = ids.into_iter().collect();
    ids.sort_unstable();
    let mut hash = Sha1::new();
    for id in ids {
        hash.update(id.0.to_be_bytes());
    }
    ClusterId(first_eight_bytes(hash))
}

fn first_eight_bytes(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    let (first, _) = digest.split_first_chunk().expect("a SHA-1 has twenty bytes");
    u64::from_be_bytes(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id_of(url: &str, token: &str) -> MemberId {
        member_id(&PeerUrls::parse([url]).expect("a URL"), token, None)
    }

    #[test]
    fn a_single_member_has_the_ids_of_a_running_etcd() {
        let id = id_of("http://localhost:2380", "etcd-cluster");
        assert_eq!(id.to_string(), "8e9e05c52164694d");
        assert_eq!(id, MemberId(10_276_657_743_932_975_437));
        assert_eq!(cluster_id([id]).to_string(), "cdf818194e3a8c32");
        assert_eq!(cluster_id([id]), ClusterId(14_841_639_068_965_178_418));

        let id = id_of("http://127.0.0.1:33380", "etcd-cluster");
        assert_eq!(id, MemberId(6_662_698_563_040_693_991));
        assert_eq!(cluster_id([id]), ClusterId(6_012_025_715_201_963_436));
    }

    #[test]
    fn the_order_of_urls_does_not_change_an_id_but_token_and_time_do() {
        let ordered = PeerUrls::parse(["http://a:1", "http://b:1"]).expect("URLs");
        let reversed = PeerUrls::parse(["http://b:1", "http://a:1"]).expect("URLs");
        assert_eq!(member_id(&ordered, "t", None), member_id(&reversed, "t", None));
        assert_ne!(member_id(&ordered, "t", None), member_id(&ordered, "u", None));
        assert_ne!(member_id(&ordered, "t", None), member_id(&ordered, "t", Some(1)));
        // The seconds follow the token as decimal text, nothing between them.
        assert_eq!(member_id(&ordered, "12", None), member_id(&ordered, "", Some(12)));
    }
}
