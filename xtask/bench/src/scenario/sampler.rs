//! Samples the members under load: their leader, memory and disk usage.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::join_all;

use crate::client::admin_client::AdminClient;
use crate::cluster::Cluster;
use crate::outcome::{Sample, Timeline};

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Collects samples into a timeline.
pub(crate) struct Sampler<'c> {
    cluster: &'c Cluster,
    admins: Vec<AdminClient>,
    start: Instant,
    timeline: Timeline,
}

impl<'c> Sampler<'c> {
    pub(crate) fn start(cluster: &'c Cluster) -> Result<Sampler<'c>> {
        let admins =
            cluster.addresses().into_iter().map(AdminClient::new).collect::<Result<_>>()?;
        Ok(Sampler { cluster, admins, start: Instant::now(), timeline: Timeline::default() })
    }

    /// Waits until the next sample is due and takes it. `responses` returns the response count so
    /// far.
    pub(crate) async fn sample(&mut self, responses: impl FnOnce() -> u64) -> Result<()> {
        let due = self.start + SAMPLE_INTERVAL * (self.timeline.samples.len() as u32 + 1);
        tokio::time::sleep_until(due.into()).await;
        let leaders = join_all(self.admins.iter().map(|admin| async {
            // A member that does not respond in time counts as having no leader.
            let status = tokio::time::timeout(SAMPLE_INTERVAL / 2, admin.status()).await;
            status.ok().and_then(Result::ok).map_or(0, |status| status.leader)
        }));
        self.timeline.samples.push(Sample {
            leaders: leaders.await,
            seconds: self.start.elapsed().as_secs_f64(),
            answers: responses(),
            resident_bytes: self.cluster.resident_bytes_of_each()?,
            disk_bytes: self.cluster.disk_bytes_of_each()?,
        });
        Ok(())
    }

    /// Returns the client of the first member.
    pub(crate) fn admin(&self) -> &AdminClient {
        &self.admins[0]
    }

    pub(crate) fn finish(self) -> Timeline {
        self.timeline
    }
}

/// Counts leader changes. A period without a leader is not a change, and a change that several
/// members observe counts once.
pub(crate) fn leader_changes(timeline: &Timeline) -> usize {
    let seen = timeline.samples.iter().filter_map(|sample| {
        let first = *sample.leaders.iter().find(|leader| **leader != 0)?;
        // While members see different leaders the change is under way.
        sample.leaders.iter().all(|leader| *leader == first || *leader == 0).then_some(first)
    });
    let seen: Vec<u64> = seen.collect();
    seen.windows(2).filter(|pair| pair[0] != pair[1]).count()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Builds one sample per second. The first member's memory grows by 1 MiB with each sample.
    pub(crate) fn timeline(leaders: &[[u64; 3]]) -> Timeline {
        let samples = leaders.iter().enumerate().map(|(second, leaders)| Sample {
            seconds: second as f64,
            answers: 0,
            resident_bytes: vec![(second as u64) << 20, 1 << 20],
            disk_bytes: vec![3 << 20],
            leaders: leaders.to_vec(),
        });
        Timeline { samples: samples.collect() }
    }

    #[test]
    fn a_change_of_leaders_counts_once_however_it_is_seen() {
        let seen = [[1, 1, 1], [1, 0, 2], [1, 2, 2], [0, 0, 0], [2, 2, 0], [2, 2, 2]];
        assert_eq!(leader_changes(&timeline(&seen)), 1);
        assert_eq!(leader_changes(&timeline(&[[1, 1, 1], [0, 0, 0], [1, 1, 1]])), 0);
        assert_eq!(leader_changes(&timeline(&[[1, 1, 1], [2, 2, 2], [1, 1, 1]])), 2);
    }
}
