//! The logical type `decimal`: a big-endian two's complement integer, with the position of its point in the schema.

use super::document::Json;
use super::fault::{Excerpt, Fault, fault};

/// Conversion takes quadratic time. With a higher precision, values are plain bytes.
const PRECISION_MAX: usize = 1000;
/// Nine digits.
const LIMB: u64 = 1_000_000_000;

#[derive(Clone, Copy)]
pub struct Decimal {
    precision: usize,
    pub scale: usize,
}

impl Decimal {
    /// `None` if the type's properties are invalid.
    pub fn new(json: &Json<'_>, fixed_size: Option<usize>) -> Option<Decimal> {
        let precision: usize = json.get("precision")?.as_integer()?;
        let scale = json.get("scale").map_or(Some(0), Json::as_integer)?;
        // A bit holds log10(2) digits, and one bit is the sign.
        let digits = |size: usize| (size.min(PRECISION_MAX) * 8).saturating_sub(1) * 30_103 / 100_000;
        let precision_max = fixed_size.map_or(PRECISION_MAX, digits).min(PRECISION_MAX);
        ((1..=precision_max).contains(&precision) && scale <= precision).then_some(Decimal { precision, scale })
    }

    /// `None` if there are no bytes, or more digits than the precision.
    pub fn text(self, bytes: &[u8]) -> Option<String> {
        let is_negative = *bytes.first()? >= 0x80;
        let padding = bytes.iter().take_while(|&&byte| byte == sign_byte(is_negative)).count();
        let significant = &bytes[padding.saturating_sub(1)..];
        if significant.len() > self.precision / 2 + 2 {
            return None;
        }
        let mut magnitude = significant.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }
        let digits = digits(&magnitude);
        if digits.len() > self.precision {
            return None;
        }
        let digits = format!("{digits:0>width$}", width = self.scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - self.scale);
        Some([if is_negative { "-" } else { "" }, whole, if self.scale > 0 { "." } else { "" }, fraction].concat())
    }

    /// The fewest bytes for a number, which is never rounded.
    pub fn bytes(self, text: &str) -> Result<Vec<u8>, Fault> {
        let Decimal { precision, scale } = self;
        let (is_negative, digits, exponent) =
            split(text).ok_or_else(|| fault!("expected a decimal number, found '{}'", Excerpt(text)))?;
        let zeros = if digits.is_empty() { Some(0) } else { scale.checked_add_signed(exponent) };
        let zeros = zeros.ok_or_else(|| fault!("{} has more than {scale} digits after the point", Excerpt(text)))?;
        if digits.len().saturating_add(zeros) > precision {
            return Err(fault!("{} has more than {} digits before the point", Excerpt(text), precision - scale));
        }
        let mut bytes = vec![0; (digits.len() + zeros) / 2 + 2];
        for digit in digits.bytes().map(|digit| digit - b'0').chain(std::iter::repeat_n(0, zeros)) {
            let mut carry = digit;
            for byte in bytes.iter_mut().rev() {
                [carry, *byte] = (u16::from(*byte) * 10 + u16::from(carry)).to_be_bytes();
            }
        }
        if is_negative {
            negate(&mut bytes);
        }
        let padding = bytes.windows(2).take_while(|pair| pair[0] == sign_byte(pair[1] >= 0x80)).count();
        Ok(bytes.split_off(padding))
    }
}

/// The same number in at least `size` bytes.
pub fn widen(bytes: &[u8], size: usize) -> Vec<u8> {
    let mut wide = vec![sign_byte(bytes.first() >= Some(&0x80)); size.saturating_sub(bytes.len())];
    wide.extend_from_slice(bytes);
    wide
}

fn sign_byte(is_negative: bool) -> u8 {
    if is_negative { 0xff } else { 0 }
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// Without leading zeros, so zero has none.
fn digits(magnitude: &[u8]) -> String {
    let mut limbs: Vec<u64> = Vec::new();
    for &byte in magnitude {
        let mut carry = u64::from(byte);
        for limb in &mut limbs {
            let sum = *limb * 256 + carry;
            (*limb, carry) = (sum % LIMB, sum / LIMB);
        }
        limbs.extend((carry > 0).then_some(carry));
    }
    let limbs = Vec::from_iter(limbs.iter().rev().map(|limb| format!("{limb:09}")));
    limbs.concat().trim_start_matches('0').to_owned()
}

/// The sign, the digits without zeros at either end, and the power of ten that multiplies them.
fn split(text: &str) -> Option<(bool, String, isize)> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = all.trim_end_matches('0');
    let exponent = exponent.parse::<isize>().ok()?.checked_add_unsigned(all.len() - digits.len())?;
    let exponent = exponent.checked_sub_unsigned(fraction.len())?;
    Some((text.starts_with('-'), digits.trim_start_matches('0').to_owned(), exponent))
}
