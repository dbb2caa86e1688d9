//! Address ranges in CIDR notation, as the hosts of ACLs.

use std::net::{IpAddr, Ipv4Addr};

/// `10.0.0.0/8` or `2001:db8::/32`. Bits of the address beyond the prefix are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr {
    address: IpAddr,
    prefix_bits: u32,
}

impl Cidr {
    /// Accepts Java's variants too, so that no DENY stored by Kafka goes unenforced: leading zeros in IPv4 octets, and
    /// brackets or a zone in an IPv6 address.
    #[must_use]
    pub fn parse(text: &str) -> Option<Cidr> {
        let (address, prefix) = text.split_once('/')?;
        let address = if address.contains(':') {
            let address = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
            IpAddr::V6(address.split('%').next()?.parse().ok()?)
        } else {
            IpAddr::V4(parse_ipv4(address)?)
        };
        let prefix_bits = prefix.parse().ok().filter(|bits| *bits <= if address.is_ipv4() { 32 } else { 128 })?;
        Some(Cidr { address, prefix_bits })
    }

    /// As `parse`, or the range of a single address.
    #[must_use]
    pub fn parse_or_address(text: &str) -> Option<Cidr> {
        Cidr::parse(text).or_else(|| Cidr::parse(&format!("{text}/{}", if text.contains(':') { 128 } else { 32 })))
    }

    /// An address is never in a range of the other family.
    #[must_use]
    pub fn contains(self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
        };
        common_bits >= self.prefix_bits
    }
}

fn parse_ipv4(text: &str) -> Option<Ipv4Addr> {
    let mut parts = text.split('.');
    let mut octet = || parts.next().filter(|part| part.len() <= 3 && !part.starts_with('+'))?.parse().ok();
    let address = Ipv4Addr::new(octet()?, octet()?, octet()?, octet()?);
    parts.next().is_none().then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv6Addr;
    use types::Rng;

    #[test]
    fn malformed_ranges_are_rejected() {
        for text in
            "/ 10.0.0.0 10.0.0.0/ 10.0.0/8 1.2.3.4.5/8 10.0.0.0/33 256.0.0.0/8 +1.0.0.0/8 ::/129 ::/-1 ::/1/1 a/8"
                .split(' ')
        {
            assert_eq!(Cidr::parse(text), None, "{text}");
        }
    }

    #[test]
    fn java_spellings_are_accepted() {
        for (java, plain) in [("010.001.0.0/08", "10.1.0.0/8"), ("[fe80::1%2]/10", "fe80::1/10")] {
            assert_eq!(Cidr::parse(java), Some(Cidr::parse(plain).unwrap()), "{java}");
        }
    }

    #[test]
    fn only_the_prefix_decides() {
        let mut rng = Rng::new(44);
        for _ in 0..5_000 {
            let bits = u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64());
            let width = if rng.below(2) == 0 { 32 } else { 128 };
            let address = |bits: u128| match width {
                32 => IpAddr::V4(Ipv4Addr::from_bits(u32::try_from(bits >> 96).unwrap())),
                _ => IpAddr::V6(Ipv6Addr::from_bits(bits)),
            };
            let (prefix, flipped) = (rng.below(width + 1), rng.below(width));
            let range = Cidr::parse(&format!("{}/{prefix}", address(bits))).unwrap();
            assert!(range.contains(address(bits)), "{range:?}");
            assert_eq!(range.contains(address(bits ^ 1 << (127 - flipped))), flipped >= prefix, "{range:?} {flipped}");
        }
    }
}
