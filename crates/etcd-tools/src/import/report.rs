//! The report of an import: what was copied, what was not, and whether both clusters have the same data.

use std::time::Duration;

use kontiki_cli::output::gotext;
use kontiki_cli::output::json::{Json, Object};

use super::sum::Sum;

/// The complete report.
#[derive(Debug, Default)]
pub struct Report {
    pub source: String,
    pub source_version: String,
    pub target: String,
    /// The revision of the source that was copied.
    pub revision: i64,
    /// The revision of the source at the end.
    pub revision_at_end: i64,
    /// True if the target was a standby during the import, and so has the source's revisions and history.
    pub is_replica: bool,
    pub keys_written: u64,
    pub keys_there_already: u64,
    pub keys_deleted: u64,
    pub bytes: u64,
    pub transactions: u64,
    pub split: u64,
    pub expired: u64,
    pub changes_followed: u64,
    pub leases: u64,
    pub roles: u64,
    pub users: u64,
    pub users_without_password: Vec<String>,
    pub auth: Auth,
    pub access_changed: bool,
    pub source_sum: Sum,
    pub target_sum: Sum,
    pub took: Duration,
}

/// Whether authentication is enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Auth {
    /// Disabled in the source and in the target.
    #[default]
    Off,
    /// Enabled in both.
    On,
    /// Enabled in the source, but not in the target, because nobody could log in as root there.
    LeftOff,
}

impl Auth {
    fn word(self) -> &'static str {
        match self {
            Auth::Off => "off",
            Auth::On => "on",
            Auth::LeftOff => "left off",
        }
    }
}

impl Report {
    /// True if both clusters have the same data.
    pub fn same(&self) -> bool {
        self.source_sum == self.target_sum
    }

    /// What was not copied, in most cases because the API does not provide it.
    pub fn missing(&self) -> Vec<String> {
        let mut missing = vec![
            "revisions: keys are assigned new revisions, in the original order; clients that stored an etcd revision \
             must read the keys again"
                .to_string(),
            "create revisions and versions of keys: every key starts at version 1".to_string(),
            "history: only the current value of each key was copied".to_string(),
        ];
        if self.is_replica {
            missing.clear();
        }
        if self.leases > 0 {
            missing.push("remaining lease times: each lease restarts with its full time to live".to_string());
        }
        if !self.users_without_password.is_empty() {
            missing.push(format!(
                "passwords: set them with `kontiki ctl user passwd NAME` for {}",
                self.users_without_password.join(", ")
            ));
        }
        if self.users > 0 && !self.is_replica {
            missing.push(
                "the no-password option of users who authenticate with certificates: etcd's API does not expose it"
                    .to_string(),
            );
        }
        if self.auth == Auth::LeftOff {
            missing.push(
                "authentication: enabled in etcd, but left disabled in the target because root's password is \
                 unknown; set root's password, then run `kontiki ctl auth enable`"
                    .to_string(),
            );
        }
        if self.access_changed {
            missing.push(
                "user or role changes made in etcd during the import: run the import again with --resume".to_string(),
            );
        }
        if self.revision_at_end > self.revision {
            missing.push(format!(
                "changes after revision {}: etcd is now at revision {}; use --follow, or stop etcd's clients first",
                self.revision, self.revision_at_end
            ));
        }
        if self.expired > 0 {
            missing.push(format!("keys whose leases expired during the import: {}", self.expired));
        }
        if self.split > 0 {
            missing.push(format!(
                "atomicity of revisions that were too large for one transaction (revisions split: {})",
                self.split
            ));
        }
        missing
    }

    /// The report as text for people.
    pub fn text(&self) -> String {
        let mut text = format!(
            "Imported {} (version {}) at revision {} into {} in {}\n",
            self.source,
            self.source_version,
            self.revision,
            self.target,
            gotext::duration(Duration::from_millis(u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX))),
        );
        text += &match self.is_replica {
            true => format!("  keys    {} with their revisions and history\n", self.keys_written),
            false => format!(
                "  keys    {} written in {} transactions ({}), {} already present, {} deleted\n",
                self.keys_written,
                self.transactions,
                gotext::size(self.bytes),
                self.keys_there_already,
                self.keys_deleted,
            ),
        };
        text += &format!("  changes {} replicated\n", self.changes_followed);
        text += &format!("  leases  {}\n  roles   {}\n  users   {}\n", self.leases, self.roles, self.users);
        text += &format!("  authentication: {}\n", self.auth.word());
        if self.same() {
            let Sum { keys, digest } = &self.target_sum;
            text += &format!(
                "Verified: both clusters hold {keys} keys with the same values and leases (SHA-256 {digest})\n"
            );
        } else {
            let (source, target) = (&self.source_sum, &self.target_sum);
            text += &format!(
                "MISMATCH: etcd has {} keys (SHA-256 {}), but the target has {} (SHA-256 {}). Either a client wrote \
                 to the target, or leases expired. Run the import again with --resume\n",
                source.keys, source.digest, target.keys, target.digest
            );
        }
        let missing = self.missing();
        if !missing.is_empty() {
            text += "Not copied:\n";
        }
        missing.iter().for_each(|line| text += &format!("  - {line}\n"));
        text
    }

    /// The report as JSON.
    pub fn json(&self) -> Json {
        let sum = |sum: &Sum| Object::new().with("keys", sum.keys).with("sha256", sum.digest.as_str());
        Object::new()
            .with("source", self.source.as_str())
            .with("sourceVersion", self.source_version.as_str())
            .with("target", self.target.as_str())
            .with("revision", self.revision)
            .with("revisionAtEnd", self.revision_at_end)
            .with("keysWritten", self.keys_written)
            .with("keysThereAlready", self.keys_there_already)
            .with("keysDeleted", self.keys_deleted)
            .with("transactions", self.transactions)
            .with("changesFollowed", self.changes_followed)
            .with("leases", self.leases)
            .with("roles", self.roles)
            .with("users", self.users)
            .with("usersWithoutPassword", self.users_without_password.as_slice())
            .with("auth", self.auth.word())
            .with("same", self.same())
            .with("sourceSum", sum(&self.source_sum))
            .with("targetSum", sum(&self.target_sum))
            .with("missing", self.missing().as_slice())
            .with("milliseconds", u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX))
            .into()
    }
}
