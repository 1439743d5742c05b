//! Random numbers: from the operating system, or from a seed.

use kontiki_sync::Mutex;

/// 64 random bits from the operating system.
///
/// # Panics
/// If the operating system provides none. Without them a member cannot have a unique identity.
#[must_use]
pub fn entropy() -> u64 {
    let mut bytes = [0u8; 8];
    assert!(fill(&mut bytes), "the operating system provides no random numbers");
    u64::from_le_bytes(bytes)
}

#[cfg(unix)]
fn fill(bytes: &mut [u8]) -> bool {
    getrandom::fill(bytes).is_ok()
}

/// Other systems only have simulated members, whose random numbers follow from a seed.
#[cfg(not(unix))]
fn fill(_: &mut [u8]) -> bool {
    false
}

/// A source of 64-bit numbers that are unique in practice, for identities.
pub trait Entropy: Send + Sync + std::fmt::Debug {
    /// The next 64 bits.
    fn draw(&self) -> u64;
}

/// Random numbers from the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealEntropy;

impl Entropy for RealEntropy {
    fn draw(&self) -> u64 {
        entropy()
    }
}

/// Random numbers that follow from a seed.
#[derive(Debug)]
pub struct SeededEntropy(Mutex<Random>);

impl SeededEntropy {
    /// The sequence that belongs to this seed.
    #[must_use]
    pub fn new(seed: u64) -> SeededEntropy {
        SeededEntropy(Mutex::new(Random::new(seed)))
    }
}

impl Entropy for SeededEntropy {
    fn draw(&self) -> u64 {
        self.0.lock().next_u64()
    }
}

/// A small generator (SplitMix64 by Steele, Lea and Flood). The sequence of a seed must never change, because bug
/// reports contain seeds.
#[derive(Clone, Debug)]
pub struct Random {
    state: u64,
}

impl Random {
    /// The sequence that belongs to this seed.
    #[must_use]
    pub const fn new(seed: u64) -> Random {
        Random { state: seed }
    }

    /// The next 64 bits.
    pub const fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `bound`; zero if `bound` is zero.
    pub const fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.next_u64() % bound }
    }

    /// True once in `n` calls on average; never if `n` is zero.
    pub const fn one_in(&mut self, n: u64) -> bool {
        n > 0 && self.below(n) == 0
    }
}
