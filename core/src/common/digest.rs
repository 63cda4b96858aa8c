//! Keys for large maps, which need less memory than the texts that they stand for.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

/// A hash with 128 bits and a random seed, so different values have different digests.
pub type Digest = [u64; 2];

/// Returns the digest of a value. It is valid only in this process.
pub fn digest(of: impl Hash) -> Digest {
    static SEED: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    [0_u8, 1].map(|half| SEED.hash_one((half, &of)))
}
