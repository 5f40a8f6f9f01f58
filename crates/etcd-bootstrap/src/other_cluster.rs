//! A running cluster that an initial member of a new one belongs to.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_membership::Member;
use serde::{Deserialize, Serialize};

use crate::blocking::blocking;
use crate::peer_client::{PeerCluster, has_served};

/// The file in `member` that keeps a refusal in force while the peer is down, and across restarts.
const FILE: &str = "other-cluster";

/// What a peer has reported about its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OtherCluster {
    pub(crate) id: String,
    /// The URLs of the peer that has reported it.
    pub(crate) peer_urls: Vec<String>,
    /// The peer URLs of each voter that has ever served.
    pub(crate) voters: Vec<Vec<String>>,
}

impl OtherCluster {
    pub(crate) fn reported_by(peer: &Member, response: &PeerCluster) -> OtherCluster {
        let voters = response.members.iter().filter(|it| !it.is_learner && has_served(it));
        // Nobody dials a lone member, so its stored URLs may be wrong.
        let is_alone = response.members.len() == 1;
        let voters = voters.map(|voter| if is_alone { peer } else { voter }.peer_urls.clone());
        OtherCluster {
            id: response.cluster.to_string(),
            peer_urls: peer.peer_urls.clone(),
            voters: voters.collect(),
        }
    }

    /// The path of the file in the directory `member`.
    pub(crate) fn path(member: &Path) -> PathBuf {
        member.join(FILE)
    }

    pub(crate) async fn load(path: PathBuf) -> Option<OtherCluster> {
        serde_json::from_slice(&blocking(move || fs::read(path)).await.ok()?).ok()
    }

    pub(crate) async fn save(&self, path: PathBuf) {
        if OtherCluster::load(path.clone()).await.as_ref() == Some(self) {
            return;
        }
        let json = serde_json::to_vec(self).expect("strings can be encoded");
        if let Err(error) = blocking(move || fs::write(path, json)).await {
            tracing::warn!(%error, "failed to note the other cluster");
        }
    }

    pub(crate) async fn forget(path: PathBuf) {
        // Usually there is no file.
        let _ = blocking(move || fs::remove_file(path)).await;
    }
}
