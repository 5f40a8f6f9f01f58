//! Chooses the member for a connection.

use std::time::{Duration, Instant};

use crate::config::Endpoint;

/// The endpoints, and when each has failed.
pub(crate) struct Balancer {
    endpoints: Vec<(Endpoint, Option<Instant>)>,
    retry_delay: Duration,
    /// Counts connections, for the round robin.
    turn: usize,
}

impl Balancer {
    pub(crate) fn new(endpoints: Vec<Endpoint>, retry_delay: Duration) -> Balancer {
        let endpoints = endpoints.into_iter().map(|endpoint| (endpoint, None)).collect();
        Balancer { endpoints, retry_delay, turn: 0 }
    }

    /// The next endpoint that a connection has not tried: by priority and weight (RFC 2782), and one
    /// that has failed recently only as a last resort.
    pub(crate) fn pick(&mut self, tried: &[Endpoint], now: Instant) -> Option<Endpoint> {
        let untried = self.endpoints.iter().filter(|(endpoint, _)| !tried.contains(endpoint));
        let ranked = untried.map(|(endpoint, failed)| {
            let is_inactive = failed.is_some_and(|failed| now - failed < self.retry_delay);
            ((is_inactive, endpoint.priority), endpoint)
        });
        let best = ranked.clone().map(|(rank, _)| rank).min()?;
        let candidates: Vec<&Endpoint> =
            ranked.filter(|(rank, _)| *rank == best).map(|(_, endpoint)| endpoint).collect();
        self.turn = self.turn.wrapping_add(1);
        Some(by_weight(&candidates).unwrap_or(candidates[self.turn % candidates.len()]).clone())
    }

    /// Records when an endpoint has failed, or with `None` that it works. Returns whether it has
    /// changed between the two.
    pub(crate) fn record(&mut self, endpoint: &Endpoint, failed: Option<Instant>) -> bool {
        let mut has_changed = false;
        for (_, earlier) in self.endpoints.iter_mut().filter(|(known, _)| known == endpoint) {
            has_changed = std::mem::replace(earlier, failed).is_some() != failed.is_some();
        }
        has_changed
    }
}

/// A random endpoint; `None` if none has a weight.
fn by_weight<'e>(endpoints: &[&'e Endpoint]) -> Option<&'e Endpoint> {
    let total: u64 = endpoints.iter().map(|endpoint| u64::from(endpoint.weight)).sum();
    let (drawn, mut sum) = (rand::random::<u64>().checked_rem(total)?, 0);
    endpoints.iter().copied().find(|endpoint| {
        sum += u64::from(endpoint.weight);
        drawn < sum
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(60);

    fn endpoint(url: &str, priority: u16, weight: u16) -> Endpoint {
        Endpoint { url: url.to_owned(), priority, weight }
    }

    fn picks(balancer: &mut Balancer, count: usize, now: Instant) -> String {
        (0..count).map(|_| balancer.pick(&[], now).unwrap().url).collect()
    }

    #[test]
    fn a_failed_endpoint_is_the_last_resort_until_the_delay_is_over() {
        let all = [endpoint("a", 0, 0), endpoint("b", 0, 0), endpoint("c", 1, 0)];
        let (mut balancer, now) = (Balancer::new(all.to_vec(), DELAY), Instant::now());
        assert_eq!(picks(&mut balancer, 4, now), "baba");
        balancer.record(&all[0], Some(now));
        assert_eq!(picks(&mut balancer, 4, now), "bbbb");
        assert_eq!(balancer.pick(&all[1..2], now).unwrap().url, "c");
        assert_eq!(balancer.pick(&all[1..], now).unwrap().url, "a");
        assert_eq!(balancer.pick(&all, now), None);
        assert_eq!(picks(&mut balancer, 4, now + DELAY), "baba");
    }

    #[test]
    fn weights_are_shares() {
        let mut balancer = Balancer::new(vec![endpoint("a", 0, 1), endpoint("b", 0, 3)], DELAY);
        let share = picks(&mut balancer, 10_000, Instant::now()).matches('a').count();
        assert!((2000..3000).contains(&share), "{share}");
    }
}
