//! Numbers that compare by their value, however they are written.

use std::cmp::Ordering;
use std::fmt;

/// Integers of up to 64 bits are exact. Other numbers are rounded to a finite `f64`.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    Signed(i64),
    Unsigned(u64),
    Float(f64),
}

impl Number {
    pub fn is_integer(self) -> bool {
        self.float().fract() == 0.0
    }

    /// Saturates, and drops a fraction.
    pub fn count(self) -> usize {
        usize::try_from(self.truncated().max(0)).unwrap_or(usize::MAX)
    }

    /// The nearest integer on one side, unless the number is so large that it may have been rounded.
    pub fn next_integer(self, side: Ordering, may_equal: bool) -> Option<Number> {
        let whole = i64::try_from(self.truncated()).ok().filter(|whole| whole.unsigned_abs() < 1 << 53)?;
        let order = Number::Signed(whole).cmp(&self);
        let is_there = order == side || (order.is_eq() && may_equal);
        Some(Number::Signed(if is_there { whole } else { whole + side as i64 }))
    }

    /// Divides in decimal, where 0.07 is a multiple of 0.01.
    pub fn is_multiple_of(self, divisor: Number) -> bool {
        let ((digits, exponent), (divisor, divisor_exponent)) = (self.decimal(), divisor.decimal());
        if digits == 0 || divisor == 0 || exponent < divisor_exponent {
            return digits == 0;
        }
        // A divisor of 64 bits has fewer than 64 factors of 2 or 5.
        (0..(exponent - divisor_exponent).min(64)).fold(digits % divisor, |rest, _| rest * 10 % divisor) == 0
    }

    /// The magnitude as digits without trailing zeros, and a power of ten.
    fn decimal(self) -> (u128, i32) {
        let (mut digits, mut exponent) = match self {
            Number::Signed(_) | Number::Unsigned(_) => (self.truncated().unsigned_abs(), 0),
            Number::Float(float) => {
                let text = format!("{:e}", float.abs());
                let (mantissa, exponent) = text.split_once('e').expect("the format has an exponent");
                let start = (0, exponent.parse::<i32>().expect("an exponent is an integer") + 1);
                let digits = mantissa.chars().filter_map(|digit| digit.to_digit(10));
                digits.fold(start, |(digits, exponent), digit| (digits * 10 + u128::from(digit), exponent - 1))
            }
        };
        while digits != 0 && digits % 10 == 0 {
            (digits, exponent) = (digits / 10, exponent + 1);
        }
        (digits, exponent)
    }

    fn float(self) -> f64 {
        match self {
            Number::Signed(integer) => integer as f64,
            Number::Unsigned(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "it truncates and saturates on purpose")]
    fn truncated(self) -> i128 {
        match self {
            Number::Signed(integer) => integer.into(),
            Number::Unsigned(integer) => integer.into(),
            Number::Float(float) => float as i128,
        }
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        let rounded = self.float().partial_cmp(&other.float()).unwrap_or(Ordering::Equal);
        rounded.then_with(|| self.truncated().cmp(&other.truncated()))
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Number {
    fn eq(&self, other: &Number) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number {}

impl fmt::Display for Number {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Signed(integer) => write!(formatter, "{integer}"),
            Number::Unsigned(integer) => write!(formatter, "{integer}"),
            Number::Float(float) => write!(formatter, "{float:?}"),
        }
    }
}
