//! Seeded random choices, so that both brokers receive the same requests.

use types::Rng;

pub struct Dice(Rng);

impl Dice {
    #[must_use]
    pub fn new(seed: u64) -> Dice {
        Dice(Rng::new(seed))
    }

    /// A random element.
    pub fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        let count = u64::try_from(values.len()).expect("counts fit 64 bits");
        let at = usize::try_from(self.0.below(count)).expect("below the count");
        values[at].clone()
    }

    /// A number in `low..=high`.
    pub fn range(&mut self, low: i64, high: i64) -> i64 {
        let span = u64::try_from(high - low + 1).expect("low is not above high");
        low + i64::try_from(self.0.below(span)).expect("below the span")
    }

    pub fn count(&mut self, low: usize, high: usize) -> usize {
        low + usize::try_from(self.0.below(u64::try_from(high - low + 1).expect("low is not above high")))
            .expect("below the span")
    }

    /// True once in `times` on average.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.0.one_in(times)
    }

    /// A random request version, biased towards the newest.
    pub fn version(&mut self, versions: std::ops::RangeInclusive<i16>) -> i16 {
        let (low, high) = (*versions.start(), *versions.end());
        if self.one_in(3) {
            return high;
        }
        i16::try_from(self.range(low.into(), high.into())).expect("between two versions")
    }
}
