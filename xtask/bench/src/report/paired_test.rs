//! Student's paired t-test on the logarithms of ratios, with Bonferroni's correction.

use std::f64::consts::FRAC_PI_2;

/// The chance that any figure of two equal builds is said to differ.
const FALSE_ALARMS: f64 = 0.05;
/// Fewer pairs say too little about the noise.
const MIN_PAIRS: usize = 6;
const INTEGRATION_STEPS: usize = 5000;

/// The geometric mean of some ratios, and its confidence interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Estimate {
    pub(super) ratio: f64,
    pub(super) from: f64,
    pub(super) to: f64,
}

impl Estimate {
    /// `ratios` has one for each pair of runs; `figures` is how many are tested together.
    pub(super) fn of(ratios: &[f64], figures: usize) -> Option<Estimate> {
        let logarithms = || ratios.iter().map(|ratio| ratio.ln());
        if ratios.len() < MIN_PAIRS || !logarithms().all(f64::is_finite) {
            return None;
        }
        let pairs = ratios.len() as f64;
        let mean = logarithms().sum::<f64>() / pairs;
        let variance = logarithms().map(|one| (one - mean).powi(2)).sum::<f64>() / (pairs - 1.0);
        let t = critical_t(ratios.len() - 1, FALSE_ALARMS / figures as f64);
        let margin = t * (variance / pairs).sqrt();
        Some(Estimate { ratio: mean.exp(), from: (mean - margin).exp(), to: (mean + margin).exp() })
    }

    pub(super) fn differs(self) -> bool {
        self.from > 1.0 || self.to < 1.0
    }
}

/// The value that |t| exceeds with this chance. With t = √freedom · tan(angle), the density of the
/// angle is proportional to cos(angle)^(freedom − 1).
fn critical_t(freedom: usize, chance: f64) -> f64 {
    let angle = |step: usize| (step as f64 + 0.5) * FRAC_PI_2 / INTEGRATION_STEPS as f64;
    let (mut total, mut sums) = (0.0, Vec::new());
    for step in 0..INTEGRATION_STEPS {
        total += angle(step).cos().powi(freedom as i32 - 1);
        sums.push(total);
    }
    let step = sums.partition_point(|sum| *sum < total * (1.0 - chance));
    (freedom as f64).sqrt() * angle(step).tan()
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Eight pairs. A run varies by ±3 %, and takes twice as long with the chance `stalls`.
    fn differs(random: &mut SmallRng, true_ratio: f64, stalls: f64) -> bool {
        let mut run = || {
            let noise: f64 = random.random_range(0.97..1.03);
            if random.random_bool(stalls) { 2.0 * noise } else { noise }
        };
        let ratios = [(); 8].map(|()| true_ratio * run() / run());
        Estimate::of(&ratios, 12).is_some_and(Estimate::differs)
    }

    #[test]
    fn critical_values_are_those_of_the_tables() {
        for (freedom, chance, t) in [(2, 0.05, 4.303), (7, 0.01, 3.499), (30, 0.001, 3.646)] {
            assert!((critical_t(freedom, chance) - t).abs() < 0.005, "{freedom}, {chance}");
        }
    }

    #[test]
    fn equal_builds_rarely_differ_in_any_of_twelve_figures() {
        let random = &mut SmallRng::seed_from_u64(1);
        for stalls in [0.0, 0.1] {
            let alarms = (0..200).filter(|_| (0..12).any(|_| differs(random, 1.0, stalls))).count();
            // Ten are expected, and 92 without the correction.
            assert!(alarms <= 20, "{alarms}");
        }
    }

    #[test]
    fn a_tenth_more_or_less_is_found() {
        let random = &mut SmallRng::seed_from_u64(1);
        assert!((0..20).all(|_| differs(random, 1.1, 0.0) && differs(random, 0.9, 0.0)));
    }

    #[test]
    fn few_pairs_or_a_zero_give_no_estimate() {
        assert_eq!(Estimate::of(&[2.0; 5], 1), None);
        assert_eq!(Estimate::of(&[2.0, 2.0, 0.0].repeat(2), 1), None);
    }
}
