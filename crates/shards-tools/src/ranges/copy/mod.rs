//! `kontiki ranges import` and `kontiki ranges export`: copies keys from or to a TiKV cluster.

mod args;
mod report;
mod snapshot;

use std::os::unix::ffi::OsStrExt as _;
use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::Host;
use kontiki_cli::Failure;
use kontiki_shards::{Error, Span};
use kontiki_shards_recovery::copy::{ExistingKeys, KeyCopy, KeyKind, Role, Side};
use kontiki_tikv::TikvCluster;
use kontiki_tikv::operator::keys;
use kontiki_tls::ConnectorFiles;
use tokio::time::{Instant, sleep};

pub use self::args::CopyArgs;
use self::report::{Report, copy_failed};
use self::snapshot::Snapshot;
use super::answer::Answer;
use super::args::Connection;
use super::cluster::{connector, printable};
use super::progress::ProgressLine;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const OTHER_CLUSTER_ADVICE: &str = "The flags for the other cluster are --from or --to, --tikv-keyspace, and for TLS, \
    --tikv-cacert, --tikv-cert and --tikv-key.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Import,
    Export,
}

/// `tikv` has the PD endpoints of the other cluster.
pub async fn run(
    direction: Direction,
    tikv: &[String],
    args: &CopyArgs,
    connection: &Connection,
) -> Result<Answer, Failure> {
    let kinds = args.kinds()?;
    let span = args.span()?;
    let patience = connection.command_timeout;
    let own =
        connect("this cluster", &connection.addresses(), connection.tls_files(), args.keyspace.as_deref()).await?;
    let other = connect("the other cluster", tikv, args.tikv_tls_files(), args.tikv_keyspace.as_deref()).await;
    let other = other.map_err(|failure| failure.advising(Some(OTHER_CLUSTER_ADVICE.to_owned())))?;
    check_distinct(&own, &other)?;
    let (source, destination) = match direction {
        Direction::Import => (other, own),
        Direction::Export => (own, other),
    };

    let destination_side = side(&destination, Role::Destination, args, patience).await?;
    let snapshot = Snapshot::take(&source, args.txn, patience).await?;
    if !args.assume_gc_stopped {
        snapshot.check_observable().await?;
    }
    let at = snapshot.at;
    let work = async {
        let copy = KeyCopy {
            // After the snapshot, so that the source lists every keyspace that has keys in it.
            source: side(&source, Role::Source, args, patience).await?,
            destination: destination_side,
            kinds,
            span,
            snapshot: at,
            host: Host::real(),
            observer: Arc::new(ProgressLine::default()),
        };
        copy_and_verify(&copy, args).await
    };
    let report = snapshot.protecting(work).await?;
    Ok(report.answer())
}

async fn copy_and_verify(copy: &KeyCopy, args: &CopyArgs) -> Result<Report, Failure> {
    copy.check(args.existing_keys()).await.map_err(|error| copy_failed(&error, false))?;
    let may_have_written = !args.verify_only;
    let failed = |error| copy_failed(&error, may_have_written);
    let corrected = if args.verify_only { None } else { Some(copy.run().await.map_err(failed)?) };
    let verified = copy.verify().await.map_err(failed)?;
    let omits_keyspaces = copy.omits_keys().await;
    Ok(Report {
        omits_keyspaces,
        snapshot: args.txn.then_some(copy.snapshot),
        has_raw_keys: args.raw,
        corrected,
        verified,
    })
}

async fn connect(
    name: &str,
    endpoints: &[String],
    tls_files: ConnectorFiles,
    keyspace: Option<&str>,
) -> Result<Arc<TikvCluster>, Failure> {
    TikvCluster::connect(endpoints, connector(tls_files)?, keyspace).await.map_err(|error| {
        let text = printable(&format!("cannot use {name} ({}): {error}", endpoints.join(",")));
        if matches!(error, Error::Unavailable(_)) { Failure::connection(text) } else { Failure::error(text) }
    })
}

/// Within one cluster, the source and the destination must not overlap.
fn check_distinct(own: &TikvCluster, other: &TikvCluster) -> Result<(), Failure> {
    if own.id() == other.id() && own.keyspace() == other.keyspace() {
        return Err(Failure::arguments(format!(
            "the source and the destination are the same cluster (ID {}): check the endpoints, or select two different \
             keyspaces",
            own.id()
        )));
    }
    Ok(())
}

async fn side(cluster: &Arc<TikvCluster>, role: Role, args: &CopyArgs, patience: Duration) -> Result<Side, Failure> {
    let failed = |error: Error| copy_failed(&role.failed(error), false);
    let mut side = Side::new(cluster.client(patience), cluster.keyspace()).map_err(failed)?;
    side.has_ttls = args.raw && retrying(patience, async || cluster.has_ttls().await).await.map_err(failed)?;
    if args.raw
        && !side.has_ttls
        && retrying(patience, async || cluster.has_transactions().await).await.map_err(failed)?
    {
        return Err(Failure::error(format!(
            "the {role} cluster holds transactional keys, so it cannot be used with --raw: pass --txn instead"
        )));
    }
    if args.txn
        && cluster.keyspace().is_none()
        && let Some(listed) = retrying(patience, async || cluster.keyspace_ids().await).await.map_err(failed)?
    {
        side.reserve_keyspaces(role, listed).await.map_err(|error| copy_failed(&role.failed(error), false))?;
    }
    Ok(side)
}

/// Repeats a harmless request until the cluster answers or refuses it.
async fn retrying<T>(patience: Duration, request: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let deadline = Instant::now() + patience;
    loop {
        match request().await {
            Err(error) if !matches!(error, Error::Invalid(_)) && Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}

impl CopyArgs {
    fn kinds(&self) -> Result<Vec<KeyKind>, Failure> {
        if self.txn && self.raw && self.tikv_keyspace.is_none() {
            return Err(Failure::arguments(
                "with API version 1, a TiKV cluster holds either transactional or raw keys: pass only one of --txn and \
                 --raw, or select a keyspace with --tikv-keyspace",
            ));
        }
        let transactional = self.txn.then_some(KeyKind::Transactional);
        Ok(transactional.into_iter().chain(self.raw.then_some(KeyKind::Raw)).collect())
    }

    fn existing_keys(&self) -> ExistingKeys {
        if self.force || self.verify_only {
            ExistingKeys::Discard
        } else if self.replace {
            ExistingKeys::Replace
        } else {
            ExistingKeys::Refuse
        }
    }

    fn span(&self) -> Result<Span, Failure> {
        let Some(prefix) = &self.prefix else { return Ok(Span::default()) };
        let prefix = match self.hex {
            true => keys::from_hex(prefix.as_bytes()).map_err(Failure::arguments)?,
            false => prefix.as_bytes().to_vec(),
        };
        // An unset shell variable must not widen a copy that deletes keys.
        if prefix.is_empty() {
            return Err(Failure::arguments("--prefix is empty: to copy all keys, omit the flag"));
        }
        Ok(Span::with_prefix(&prefix))
    }

    fn tikv_tls_files(&self) -> ConnectorFiles {
        ConnectorFiles {
            ca_file: self.tikv_cacert.clone(),
            cert_file: self.tikv_cert.clone(),
            key_file: self.tikv_key.clone(),
            ..ConnectorFiles::default()
        }
    }
}
