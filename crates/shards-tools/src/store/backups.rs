//! The flags for backups. They have the names and meanings of those of `kontiki server`.

use std::path::Path;

use clap::Args;
use kontiki_backups::scheduler::Schedule;

/// The flags for backups.
#[derive(Args, Debug)]
pub struct BackupArgs {
    /// Make backups in this folder, which all stores must share, or in s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE")]
    backup_to: Option<String>,

    /// Time between two backups. Each saves only what has changed [default: 1h]
    #[arg(long, value_name = "DURATION")]
    backup_interval: Option<String>,

    /// How long backups and changes are kept; 0 keeps all [default: 7d]
    #[arg(long, value_name = "DURATION")]
    backup_retention: Option<String>,

    /// How often the changes of transactional keys are saved, so that any moment can be restored; 0 saves none [default: 5s]
    #[arg(long, value_name = "DURATION")]
    backup_changes_interval: Option<String>,

    /// Encrypt the backups with the keys in this file, which age-keygen makes
    #[arg(long, value_name = "FILE")]
    backup_age_key_file: Option<String>,

    /// URL of the storage [default: AWS_ENDPOINT_URL, or that of Amazon S3]
    #[arg(long, value_name = "URL")]
    backup_s3_endpoint: Option<String>,

    /// Region of the bucket [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION")]
    backup_s3_region: Option<String>,

    /// Where the bucket's name is in a URL: path, host, or auto for host with Amazon S3 and path otherwise [default: auto]
    #[arg(long, value_name = "STYLE")]
    backup_s3_style: Option<String>,

    /// Certificate authorities of the storage [default: the system's]
    #[arg(long, value_name = "FILE")]
    backup_s3_ca_file: Option<String>,
}

impl BackupArgs {
    /// The value of a flag, if it was given.
    pub fn given(&self, flag: &str) -> Option<&String> {
        match flag.strip_prefix("backup-")? {
            "to" => &self.backup_to,
            "interval" => &self.backup_interval,
            "retention" => &self.backup_retention,
            "changes-interval" => &self.backup_changes_interval,
            "age-key-file" => &self.backup_age_key_file,
            "s3-endpoint" => &self.backup_s3_endpoint,
            "s3-region" => &self.backup_s3_region,
            "s3-style" => &self.backup_s3_style,
            "s3-ca-file" => &self.backup_s3_ca_file,
            _ => &None,
        }
        .as_ref()
    }

    /// Checks them, without contacting the place. `None` if there are no backups.
    pub fn schedule(&self, data_dir: &Path, warnings: &mut Vec<String>) -> Result<Option<Schedule>, String> {
        let usual = |flag: &str| match flag {
            "backup-interval" => "1h".to_owned(),
            "backup-retention" => "7d".to_owned(),
            "backup-changes-interval" => "5s".to_owned(),
            "data-dir" => data_dir.display().to_string(),
            _ => String::new(),
        };
        let text = |flag: &str| self.given(flag).cloned().unwrap_or_else(|| usual(flag));
        Schedule::settle(&text, &|flag| self.given(flag).is_some(), warnings).map_err(|error| error.to_string())
    }
}
