//! `make-mirror`: copies a range of keys to another cluster, and then all changes until interrupted.

use std::cell::Cell;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use clap::Args;
use clap::builder::BoolishValueParser;
use kontiki_api::kv::Event;
use kontiki_api::kv::event::EventType;
use kontiki_api::rpc::request_op::Request;
use kontiki_api::rpc::{DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest};
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::changes::{Change, Changes, last_of_each_key};
use kontiki_etcd_client::keys::{KeyRange, behind};
use kontiki_etcd_client::session::asked_to_end;
use kontiki_etcd_client::settings::{Login, TlsSettings};
use tokio::time::interval;

use super::show::print;

/// Number of keys to read at a time.
const PAGE: i64 = 1000;
/// How often the number of copied keys is printed.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// Arguments and flags of `make-mirror`.
#[derive(Args, Debug)]
pub struct MirrorArgs {
    /// Client endpoints of the destination cluster, separated by commas
    #[arg(num_args = 0..)]
    destination: Vec<String>,
    /// Mirror only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Mirror only the changes from this revision onward. 0 copies the existing keys first, then the changes
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Replace --prefix with this prefix in the destination
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_prefix: String,
    /// Strip --prefix from the keys in the destination
    #[arg(long)]
    no_dest_prefix: bool,
    /// Maximum number of operations per transaction in the destination
    #[arg(long, default_value_t = 128)]
    max_txn_ops: usize,
    /// User to authenticate as in the destination: name or name:password
    #[arg(long)]
    dest_user: Option<String>,
    /// Password for --dest-user
    #[arg(long)]
    dest_password: Option<String>,
    /// Client certificate file for the destination
    #[arg(long)]
    dest_cert: Option<String>,
    /// Private key file for --dest-cert
    #[arg(long)]
    dest_key: Option<String>,
    /// CA bundle file for verifying the destination's certificate
    #[arg(long)]
    dest_cacert: Option<String>,
    /// Use plaintext for destination endpoints without an http:// or https:// scheme, unless a certificate is given
    #[arg(long, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true",
        value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set, value_name = "BOOL", hide_possible_values = true)]
    dest_insecure_transport: bool,
}

/// Copies until interrupted.
pub async fn run(context: &Context, args: MirrorArgs) -> Result<(), Failure> {
    let [destination] = args.destination.as_slice() else {
        return Err(Failure::arguments("make-mirror takes one destination argument"));
    };
    if args.no_dest_prefix && !args.dest_prefix.is_empty() {
        return Err(Failure::arguments(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
        ));
    }
    let login = Login { user: args.dest_user.clone(), password: args.dest_password.clone(), auth_jwt_token: None };
    let tls = TlsSettings {
        cacert: args.dest_cacert.clone(),
        cert: args.dest_cert.clone(),
        key: args.dest_key.clone(),
        insecure_transport: args.dest_insecure_transport,
        insecure_skip_tls_verify: false,
    };
    let endpoints = destination.split(',').map(str::to_string).collect();
    let target = Context::new(context.settings.toward(endpoints, login, tls))?;
    let mirror = Mirror { source: context, target, args, copied: Cell::new(0) };
    tokio::select! {
        outcome = mirror.copy() => outcome,
        failure = mirror.report() => Err(failure),
        () = asked_to_end() => Ok(()),
    }
}

struct Mirror<'a> {
    source: &'a Context,
    target: Context,
    args: MirrorArgs,
    copied: Cell<u64>,
}

impl Mirror<'_> {
    async fn report(&self) -> Failure {
        let mut ticks = interval(REPORT_EVERY);
        ticks.tick().await; // the first is at once
        loop {
            ticks.tick().await;
            if let Err(failure) = print(format!("{}\n", self.copied.get()).as_bytes()) {
                return failure;
            }
        }
    }

    async fn copy(&self) -> Result<(), Failure> {
        let range = KeyRange::prefix(self.args.prefix.clone().into());
        // As in etcdctl, a given revision means that the earlier keys have been copied already.
        let first = if self.args.rev > 1 { self.args.rev } else { self.base(&range).await? + 1 };
        let mut changes = Changes::from(self.source, range, first);
        loop {
            if let Change::Revision(_, events) = changes.next().await? {
                for part in last_of_each_key(events).chunks(self.args.max_txn_ops.max(1)) {
                    self.apply(part).await?;
                }
            }
        }
    }

    /// Copies the existing keys. Returns the revision at which they were read.
    async fn base(&self, range: &KeyRange) -> Result<i64, Failure> {
        let mut request = RangeRequest {
            key: range.key.clone(),
            range_end: range.range_end.clone(),
            limit: PAGE,
            ..Default::default()
        };
        loop {
            let page: RangeResponse =
                self.source.read(async |from| Ok(from.kv().range(request.clone()).await?.into_inner())).await?;
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
            }
            for pair in &page.kvs {
                self.put(self.key(&pair.key), pair.value.clone()).await?;
            }
            match page.kvs.last() {
                Some(last) if page.more => request.key = behind(&last.key),
                _ => return Ok(request.revision),
            }
        }
    }

    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), Failure> {
        let request = PutRequest { key, value, ..Default::default() };
        // Repeated if a member is unavailable, because writing the same copy twice does no harm.
        self.target.read(async |to| to.kv().put(request.clone()).await.map(|_| ())).await?;
        self.copied.set(self.copied.get() + 1);
        Ok(())
    }

    async fn apply(&self, events: &[Event]) -> Result<(), Failure> {
        let success = events.iter().map(|event| self.operation(event)).collect();
        let request = TxnRequest { success, ..Default::default() };
        self.target.read(async |to| to.kv().txn(request.clone()).await.map(|_| ())).await?;
        self.copied.set(self.copied.get() + events.len() as u64);
        Ok(())
    }

    fn operation(&self, event: &Event) -> RequestOp {
        let pair = event.kv.clone().unwrap_or_default();
        let key = self.key(&pair.key);
        let request = match event.r#type() {
            EventType::Put => Request::RequestPut(PutRequest { key, value: pair.value, ..Default::default() }),
            EventType::Delete => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        };
        RequestOp { request: Some(request) }
    }

    fn key(&self, key: &Bytes) -> Bytes {
        rename(key, &self.args.prefix, &self.args.dest_prefix, self.args.no_dest_prefix)
    }
}

/// The key at the destination.
fn rename(key: &Bytes, prefix: &str, new_prefix: &str, cut: bool) -> Bytes {
    if new_prefix.is_empty() && !cut {
        return key.clone();
    }
    let mut renamed = BytesMut::from(new_prefix.as_bytes());
    renamed.extend_from_slice(key.strip_prefix(prefix.as_bytes()).unwrap_or(key));
    renamed.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_copies() {
        let key = Bytes::from_static(b"a/b");
        assert_eq!(rename(&key, "a/", "", false), "a/b");
        assert_eq!(rename(&key, "a/", "c/", false), "c/b");
        assert_eq!(rename(&key, "a/", "", true), "b");
        assert_eq!(behind(b"a"), "a\0");
    }
}
