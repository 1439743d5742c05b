//! The flags that `kontiki ranges import` and `kontiki ranges export` share.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{ArgGroup, Args};

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("kinds").args(["txn", "raw"]).multiple(true).required(true)))]
pub struct CopyArgs {
    /// Copy transactional keys, all from one snapshot
    #[arg(long)]
    pub txn: bool,
    /// Copy raw keys and their TTLs. Raw keys have no snapshots, so stop their writers first
    #[arg(long)]
    pub raw: bool,
    /// Keyspace in this cluster [default: the keys of API version 1]
    #[arg(long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Keyspace in the other cluster, which must use API version 2 [default: the keys of API version 1]
    #[arg(long, value_name = "NAME")]
    pub tikv_keyspace: Option<String>,
    /// Copy only the keys that start with this prefix, and leave all others alone
    #[arg(long)]
    pub prefix: Option<OsString>,
    /// Read --prefix as hexadecimal
    #[arg(long, requires = "prefix")]
    pub hex: bool,
    /// Allow a destination that already has keys, and make it equal to the source by overwriting and deleting keys. Use
    /// this to resume an interrupted copy, or to catch up with the source
    #[arg(long)]
    pub replace: bool,
    /// Let --replace delete more than half of the destination's keys, and skip the comparison that checks this
    #[arg(long, requires = "replace")]
    pub force: bool,
    /// Only compare the two clusters. Exits with status 1 if they differ
    #[arg(long, conflicts_with = "replace")]
    pub verify_only: bool,
    /// Copy a keyspace that collects its own garbage although the source cannot report its safe point. Stop that
    /// keyspace's garbage collection first
    #[arg(long, requires = "txn")]
    pub assume_gc_stopped: bool,
    /// Use TLS for the other cluster, and verify it against the certificate authorities (CAs) in this file
    #[arg(long, value_name = "FILE")]
    pub tikv_cacert: Option<PathBuf>,
    /// Use TLS for the other cluster, and authenticate with this client certificate (mutual TLS)
    #[arg(long, value_name = "FILE", requires = "tikv_key")]
    pub tikv_cert: Option<PathBuf>,
    /// Private key for --tikv-cert
    #[arg(long, value_name = "FILE", requires = "tikv_cert")]
    pub tikv_key: Option<PathBuf>,
}
