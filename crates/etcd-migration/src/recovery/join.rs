//! The file `member/join`, which tells an emptied member where its cluster is. It has a peer URL on each line.

use std::fs;
use std::path::Path;

use crate::{DataPaths, Error, files};

pub(super) const JOIN: &str = "join";
/// The server's own list, with a line of peer URLs for each member.
const PEERS: &str = "peers";

pub(super) fn write(member: &Path, peer_urls: &[String]) -> Result<(), Error> {
    files::write(&member.join(JOIN), &(peer_urls.join("\n") + "\n"))
}

/// The peer URLs at which an emptied member asks for its cluster; `None` if it was not emptied.
///
/// # Errors
/// An I/O error occurs.
pub fn peers_to_join(paths: &DataPaths) -> Result<Option<Vec<String>>, Error> {
    let path = paths.member().join(JOIN);
    files::exists(&path)?.then(|| read(&path)).transpose()
}

/// The peer URLs of the cluster in which a member has last run, or which it is to join. They may include its own.
pub fn known_peers(paths: &DataPaths) -> Vec<String> {
    let mut lists = [PEERS, JOIN].into_iter().filter_map(|it| read(&paths.member().join(it)).ok());
    lists.find(|urls| !urls.is_empty()).unwrap_or_default()
}

fn read(path: &Path) -> Result<Vec<String>, Error> {
    let text = fs::read_to_string(path).map_err(Error::io(path))?;
    Ok(text.split(['\n', ',']).filter(|url| url.contains(':')).map(str::to_owned).collect())
}
