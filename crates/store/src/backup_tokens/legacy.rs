//! Issues and recognizes the tokens that keep a cluster without timelines apart from its copies.
//!
//! Such a cluster commits a new token to its tenant directory before each scheduled backup, and stores that token with the
//! backup. A copy issues different tokens from the moment it diverges.

use super::{BackupToken, BackupTokens};

/// The number of tokens that are remembered. It covers the backups that several members can be writing at once.
const REMEMBERED: usize = 16;

impl BackupTokens {
    /// Whether another cluster has issued this token. Tokens that are too old to be remembered count as this cluster's:
    /// a member that has a destination of its own finds such a token there after it has been away.
    #[must_use]
    pub fn is_foreign(&self, token: BackupToken) -> bool {
        let is_forgotten = token.serial < self.issued.first().map_or(1, |oldest| oldest.serial);
        !is_forgotten && !self.issued.contains(&token)
    }

    /// The newest token. Before the first one, its serial number is zero.
    #[doc(hidden)]
    #[must_use]
    pub fn last(&self) -> BackupToken {
        self.issued.last().copied().unwrap_or(BackupToken { serial: 0, nonce: 0 })
    }

    /// Adds the token for the next backup.
    pub(crate) fn issue(&mut self, nonce: u32) -> BackupToken {
        let serial = self.last().serial.saturating_add(1);
        let token = BackupToken { serial, nonce };
        self.issued.push(token);
        if self.issued.len() > REMEMBERED {
            self.issued.remove(0);
        }
        token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_recognize_their_common_past_but_not_each_other() {
        let mut original = BackupTokens::default();
        let common = original.issue(1);
        let mut copy = original.clone();
        let of_copy = copy.issue(2);
        assert!(original.is_foreign(of_copy));
        let of_original = original.issue(3);
        assert!(original.is_foreign(of_copy) && copy.is_foreign(of_original));
        assert!(!original.is_foreign(common) && !copy.is_foreign(common) && !original.is_foreign(of_original));
        assert!(BackupTokens::default().is_foreign(common), "a copy from before the first backup");
    }

    #[test]
    fn an_old_backup_stays_the_clusters_own_after_its_token_is_forgotten() {
        let mut tokens = BackupTokens::default();
        let first = tokens.issue(7);
        for nonce in 0..100 {
            tokens.issue(nonce);
        }
        assert_eq!(tokens.issued.len(), REMEMBERED);
        assert!(!tokens.is_foreign(first));
    }
}
