//! The number of keys and a hash of all keys, values and leases, to compare two clusters.

use kontiki_api::kv::KeyValue;
use kontiki_cli::Failure;
use sha2::{Digest, Sha256};

use super::pages::Pages;

/// Computes a sum.
#[derive(Default)]
pub struct Summing {
    keys: u64,
    digest: Sha256,
}

/// The sum of a cluster. It is the same for two clusters with the same keys, values and leases.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sum {
    pub keys: u64,
    pub digest: String,
}

impl Summing {
    /// Adds the next key.
    pub fn add(&mut self, pair: &KeyValue) {
        self.keys += 1;
        for part in [&pair.key, &pair.value] {
            // The lengths are included, so that two different pairs of key and value cannot have the same bytes.
            self.digest.update((part.len() as u64).to_be_bytes());
            self.digest.update(part);
        }
        self.digest.update(pair.lease.to_be_bytes());
    }

    /// The result.
    pub fn finish(self) -> Sum {
        let digest = self.digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        Sum { keys: self.keys, digest }
    }
}

/// The sum of the keys on these pages.
pub async fn of(mut pages: Pages<'_>) -> Result<Sum, Failure> {
    let mut summing = Summing::default();
    while let Some(page) = pages.next().await? {
        page.iter().for_each(|pair| summing.add(pair));
    }
    Ok(summing.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(pairs: &[(&'static str, &'static str, i64)]) -> Sum {
        let mut summing = Summing::default();
        for (key, value, lease) in pairs {
            let pair = KeyValue { key: (*key).into(), value: (*value).into(), lease: *lease, ..Default::default() };
            summing.add(&pair);
        }
        summing.finish()
    }

    #[test]
    fn what_differs_has_another_sum() {
        let one = sum(&[("a", "bc", 0)]);
        assert_eq!(one, sum(&[("a", "bc", 0)]));
        for other in [sum(&[("ab", "c", 0)]), sum(&[("a", "bc", 1)]), sum(&[]), sum(&[("a", "bc", 0), ("d", "", 0)])] {
            assert_ne!(one.digest, other.digest);
        }
    }
}
