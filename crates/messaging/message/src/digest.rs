//! A short digest that all nodes compute alike, such as that of their records, by which they notice differences.

/// FNV-1a. The result must be the same in every build, which the hashers of the standard library do not promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest(u64);

const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0000_0100_0000_01b3;

impl Default for Digest {
    fn default() -> Self {
        Self(OFFSET)
    }
}

impl Digest {
    /// The digest of these bytes alone.
    pub fn of(bytes: impl IntoIterator<Item = u8>) -> u64 {
        let mut digest = Self::default();
        digest.add(bytes);
        digest.value()
    }

    /// Adds a number.
    pub fn number(&mut self, number: u64) {
        self.add(number.to_le_bytes());
    }

    /// Adds a text with its length, so that no two lists of texts look alike.
    pub fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.add(text.bytes());
    }

    /// The digest of everything added.
    pub fn value(self) -> u64 {
        self.0
    }

    /// Spreads a digest over all bits, by the last step of SplitMix64. The last bytes hardly change the upper bits of FNV.
    pub fn spread(digest: u64) -> u64 {
        let mixed = (digest ^ (digest >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn add(&mut self, bytes: impl IntoIterator<Item = u8>) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(PRIME);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions compare digests, and choose holders by them.
    #[test]
    fn digests_are_those_of_fnv_1a() {
        assert_eq!(Digest::of(*b"a"), 0xaf63_dc4c_8601_ec8c);
        assert_eq!(Digest::of(*b"foobar"), 0x8594_4171_f739_67e8);
        let mut digest = Digest::default();
        digest.text("a");
        assert_eq!(digest.value(), Digest::of(*b"\x01\0\0\0\0\0\0\0a"));
        // The first output of SplitMix64 with the seed 0.
        assert_eq!(Digest::spread(0x9e37_79b9_7f4a_7c15), 0xe220_a839_7b1d_cdaf);
    }
}
