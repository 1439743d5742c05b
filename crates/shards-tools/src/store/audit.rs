//! The flags for the audit log, which are those of `kontiki server`.

use clap::Args;
use kontiki_cli::units::size;
use kontiki_rpc_server::observe::AuditSettings;

/// The flags `--audit-log-…`.
#[derive(Args, Debug)]
pub struct AuditArgs {
    /// File to which every write and administrative request is appended as a line of JSON, or stdout
    #[arg(long, value_name = "FILE")]
    audit_log_file: Option<String>,
    /// Size at which the audit log is renamed to FILE.old, which replaces the previous one. 0 means no limit
    #[arg(long, default_value = "1GiB", value_name = "SIZE", value_parser = size::<0, { 1 << 50 }>)]
    audit_log_max_bytes: u64,
    /// Comma-separated key prefixes. If set, the audit log omits the writes to all other keys
    #[arg(long, value_delimiter = ',', value_name = "PREFIXES")]
    audit_log_prefixes: Vec<String>,
}

impl AuditArgs {
    /// `None` without an audit log.
    pub fn settle(&self, warnings: &mut Vec<String>) -> Option<AuditSettings> {
        let path = self.audit_log_file.as_deref().unwrap_or_default();
        AuditSettings::of_flags(path, &self.audit_log_prefixes, self.audit_log_max_bytes, warnings)
    }
}
