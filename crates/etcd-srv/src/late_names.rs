//! Waits for names that appear in DNS late, as that of a pod does after its start.

use std::time::{Duration, Instant};

use crate::host::resolve;

/// As in etcd.
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `compare` with a function that turns `host:port` into its first address, or else into a reason.
/// If the comparison fails and a name was not found, repeats it for up to 30 seconds. It blocks.
///
/// # Errors
/// The last error of `compare`.
pub fn wait_for_names<T, E>(
    mut compare: impl FnMut(&mut dyn FnMut(&str) -> Result<String, String>) -> Result<T, E>,
) -> Result<T, E> {
    let started = Instant::now();
    loop {
        let mut missing = None;
        let compared = compare(&mut |host| {
            first_address(host)
                .inspect_err(|error| missing = Some((host.to_owned(), error.clone())))
        });
        match missing {
            Some((host, error)) if compared.is_err() && started.elapsed() < TIMEOUT => {
                tracing::warn!(host, error, "failed to resolve URL Host; trying again");
                std::thread::sleep(RETRY_INTERVAL);
            }
            _ => return compared,
        }
    }
}

fn first_address(host: &str) -> Result<String, String> {
    let addresses = resolve(host).map_err(|error| error.to_string())?;
    addresses.first().map(ToString::to_string).ok_or_else(|| format!("no address for {host}"))
}
