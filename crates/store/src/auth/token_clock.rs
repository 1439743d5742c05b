//! The age of simple tokens, as one member sees it.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_kv::TokenDigest;
use kontiki_sync::{Mutex, MutexGuard};

/// Most tokens that one entry deletes.
const EXPIRED_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug)]
struct Age {
    /// The last use on this member, or the last renewal.
    used: Duration,
    /// The last renewal, which all members know.
    heard: Duration,
}

/// The result of using a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    /// It has expired.
    Expired,
    /// It is valid.
    Valid,
    /// It is valid, and the other members should be told that it was used.
    ValidAndRenew,
}

/// The age of each token.
#[derive(Debug)]
pub(crate) struct TokenClock {
    ttl: Duration,
    ages: Mutex<BTreeMap<TokenDigest, Age>>,
}

impl TokenClock {
    pub(crate) fn new(ttl: Duration) -> TokenClock {
        TokenClock { ttl, ages: Mutex::default() }
    }

    fn ages(&self) -> MutexGuard<'_, BTreeMap<TokenDigest, Age>> {
        self.ages.lock()
    }

    /// Records that a token was created or renewed.
    pub(crate) fn hear(&self, digest: TokenDigest, now: Duration) {
        self.ages().insert(digest, Age { used: now, heard: now });
    }

    /// Adds tokens from the state. If they are not known yet, after a restart or a snapshot, their time begins now.
    pub(crate) fn learn(&self, digests: impl IntoIterator<Item = TokenDigest>, now: Duration) {
        let mut ages = self.ages();
        for digest in digests {
            ages.entry(digest).or_insert(Age { used: now, heard: now });
        }
    }

    /// Records the use of a token from the state.
    pub(crate) fn touch(&self, digest: TokenDigest, now: Duration) -> Use {
        let mut ages = self.ages();
        let age = ages.entry(digest).or_insert(Age { used: now, heard: now });
        if now.saturating_sub(age.used) > self.ttl {
            return Use::Expired;
        }
        age.used = now;
        if now.saturating_sub(age.heard) <= self.ttl / 2 {
            return Use::Valid;
        }
        age.heard = now; // so that only one caller reports it
        Use::ValidAndRenew
    }

    /// Tokens that can be deleted, because no member would still accept them.
    pub(crate) fn expired(&self, now: Duration) -> Vec<TokenDigest> {
        let timeout = self.ttl + self.ttl / 2;
        let ages = self.ages();
        let over = ages.iter().filter(|(_, age)| now.saturating_sub(age.heard.max(age.used)) > timeout);
        over.map(|(digest, _)| *digest).take(EXPIRED_MAX).collect()
    }

    /// Removes deleted tokens.
    pub(crate) fn forget(&self, digests: &[TokenDigest]) {
        let mut ages = self.ages();
        for digest in digests {
            ages.remove(digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(300);
    const TOKEN: TokenDigest = [7; 32];

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_token_lives_from_use_to_use() {
        let clock = TokenClock::new(TTL);
        clock.hear(TOKEN, at(0));
        assert_eq!(clock.touch(TOKEN, at(100)), Use::Valid);
        assert_eq!(clock.touch(TOKEN, at(390)), Use::ValidAndRenew);
        assert_eq!(clock.touch(TOKEN, at(391)), Use::Valid);
        assert_eq!(clock.touch(TOKEN, at(700)), Use::Expired);
        assert_eq!(clock.touch(TOKEN, at(701)), Use::Expired);
    }

    #[test]
    fn a_token_that_is_used_elsewhere_is_not_taken_out() {
        let leader = TokenClock::new(TTL);
        leader.hear(TOKEN, at(0));
        assert!(leader.expired(at(450)).is_empty());
        assert_eq!(leader.expired(at(451)), [TOKEN]);
        leader.hear(TOKEN, at(440));
        assert!(leader.expired(at(890)).is_empty());
        leader.forget(&[TOKEN]);
        assert!(leader.expired(at(9_000)).is_empty());
    }

    #[test]
    fn a_restart_lets_tokens_begin_anew_once() {
        let clock = TokenClock::new(TTL);
        clock.learn([TOKEN], at(10));
        clock.learn([TOKEN], at(200));
        assert_eq!(clock.touch(TOKEN, at(311)), Use::Expired);
    }

    #[test]
    fn a_token_is_valid_up_to_its_lifetime_and_renewed_after_half_of_it() {
        for (time, expected) in
            [(150, Use::Valid), (151, Use::ValidAndRenew), (300, Use::ValidAndRenew), (301, Use::Expired)]
        {
            let clock = TokenClock::new(TTL);
            assert_eq!(clock.touch(TOKEN, at(0)), Use::Valid, "a token of the state that is new here");
            assert_eq!(clock.touch(TOKEN, at(time)), expected, "{time}");
        }
    }

    #[test]
    fn one_entry_deletes_only_so_many_tokens_and_none_that_is_in_use() {
        let clock = TokenClock::new(TTL);
        let digest = |number: usize| {
            let mut digest = [0; 32];
            digest[..8].copy_from_slice(&number.to_be_bytes());
            digest
        };
        clock.learn((0..EXPIRED_MAX + 2).map(digest), at(0));
        clock.touch(digest(0), at(200));
        let over = clock.expired(at(451));
        assert!(over.len() == EXPIRED_MAX && over[0] == digest(1));
        clock.forget(&over);
        assert_eq!(clock.expired(at(451)), [digest(EXPIRED_MAX + 1)]);
    }
}
