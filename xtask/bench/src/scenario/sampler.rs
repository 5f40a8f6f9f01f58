//! Samples the members under load: their leader, memory and disk usage.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::join_all;

use crate::client::admin_client::AdminClient;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::outcome::{Sample, Timeline};

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The first memory figure is taken after this time, when the caches are full.
const CACHE_WARM_UP: Duration = Duration::from_secs(120);

/// Collects samples into a timeline.
pub(crate) struct Sampler {
    admins: Vec<AdminClient>,
    start: Instant,
    timeline: Timeline,
}

impl Sampler {
    pub(crate) fn start(cluster: &Cluster) -> Result<Sampler> {
        let admins =
            cluster.addresses().into_iter().map(AdminClient::new).collect::<Result<_>>()?;
        Ok(Sampler { admins, start: Instant::now(), timeline: Timeline::default() })
    }

    /// When the next sample is due.
    pub(crate) fn due(&self) -> Instant {
        self.start + SAMPLE_INTERVAL * (self.timeline.samples.len() as u32 + 1)
    }

    /// Waits until the next sample is due and takes it. `responses` returns the response count so
    /// far.
    pub(crate) async fn sample(
        &mut self,
        cluster: &Cluster,
        responses: impl FnOnce() -> u64,
    ) -> Result<()> {
        tokio::time::sleep_until(self.due().into()).await;
        let leaders = join_all(self.admins.iter().map(|admin| async {
            // A member that does not respond in time counts as having no leader.
            let status = tokio::time::timeout(SAMPLE_INTERVAL / 2, admin.status()).await;
            status.ok().and_then(Result::ok).map_or(0, |status| status.leader)
        }));
        self.timeline.samples.push(Sample {
            leaders: leaders.await,
            seconds: self.start.elapsed().as_secs_f64(),
            answers: responses(),
            resident_bytes: cluster.resident_bytes_of_each()?,
            disk_bytes: cluster.disk_bytes_of_each()?,
        });
        Ok(())
    }

    /// Returns the client of the first member.
    pub(crate) fn finish(self) -> Timeline {
        self.timeline
    }
}

/// Adds the highest memory and disk usage of any member at three moments, and the leader changes.
pub(crate) fn summarize(timeline: &Timeline, figures: &mut Figures) {
    let Some(end) = timeline.samples.last() else { return };
    let early = CACHE_WARM_UP.as_secs_f64().min(end.seconds / 4.0);
    let at = |seconds: f64| {
        let sample = timeline.samples.iter().find(|sample| sample.seconds >= seconds);
        sample.unwrap_or(end)
    };
    let moments = [
        ("resident MiB at first", "disk MiB at first", at(early)),
        ("resident MiB halfway", "disk MiB halfway", at(end.seconds / 2.0)),
        ("resident MiB in the end", "disk MiB in the end", end),
    ];
    let max_mebibytes =
        |bytes: &[u64]| bytes.iter().copied().max().unwrap_or(0) as f64 / f64::from(1 << 20);
    for (memory, disk, sample) in moments {
        figures.set(memory, max_mebibytes(&sample.resident_bytes));
        figures.set(disk, max_mebibytes(&sample.disk_bytes));
    }
    figures.set("leader changes", leader_changes(timeline) as f64);
    let leaders = timeline.samples.iter().flat_map(|sample| &sample.leaders);
    figures.set("looks without leader", leaders.filter(|leader| **leader == 0).count() as f64);
}

/// Counts leader changes. A period without a leader is not a change, and a change that several
/// members observe counts once.
fn leader_changes(timeline: &Timeline) -> usize {
    let seen = timeline.samples.iter().filter_map(|sample| {
        let first = *sample.leaders.iter().find(|leader| **leader != 0)?;
        // While members see different leaders the change is under way.
        sample.leaders.iter().all(|leader| *leader == first || *leader == 0).then_some(first)
    });
    let seen: Vec<u64> = seen.collect();
    seen.windows(2).filter(|pair| pair[0] != pair[1]).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds one sample per second. The first member's memory grows by 1 MiB with each sample.
    fn timeline(leaders: &[[u64; 3]]) -> Timeline {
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

    #[test]
    fn memory_is_reported_at_three_moments() {
        let mut figures = Figures::default();
        summarize(&timeline(&[[1, 1, 1]; 101]), &mut figures);
        assert_eq!(figures.get("resident MiB at first"), Some(25.0));
        assert_eq!(figures.get("resident MiB halfway"), Some(50.0));
        assert_eq!(figures.get("resident MiB in the end"), Some(100.0));
        assert_eq!(figures.get("disk MiB in the end"), Some(3.0));
        assert_eq!(figures.get("looks without leader"), Some(0.0));
    }
}
