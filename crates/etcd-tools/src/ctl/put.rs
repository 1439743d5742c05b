//! `put`.

use std::ffi::OsString;
use std::io::Read;

use bytes::Bytes;
use clap::Args;
use kontiki_api::rpc::{PutRequest, PutResponse};
use kontiki_cli::Failure;
use kontiki_cli::output::json::Json;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::keys::bytes;
use prost::Message;

use super::lease::parse_lease;
use super::show::{self, Fields, Show, Text};

/// Arguments and flags of `put`.
#[derive(Args, Debug)]
pub struct PutArgs {
    /// Key and value to write. If the value is omitted, it is read from standard input
    #[arg(value_names = ["KEY", "VALUE"], num_args = 0..)]
    words: Vec<OsString>,
    /// ID of the lease to attach the key to, in hexadecimal
    #[arg(long, default_value = "0", hide_default_value = true)]
    lease: String,
    /// Print the previous key and value
    #[arg(long)]
    prev_kv: bool,
    /// Keep the stored value and change only the lease
    #[arg(long)]
    ignore_value: bool,
    /// Keep the stored lease and change only the value
    #[arg(long)]
    ignore_lease: bool,
}

/// Writes one key.
pub async fn run(context: &Context, args: PutArgs) -> Result<(), Failure> {
    let printer = show::printer::<PutResponse>(context)?;
    let request = args.request(Some(&mut std::io::stdin()))?;
    let answer = context.write(async |to| Ok(to.kv().put(request.clone()).await?.into_inner())).await?;
    printer.print(&answer)
}

impl PutArgs {
    /// The request for these arguments. Within a transaction, there is no `input` from which the value could be read.
    pub fn request(self, input: Option<&mut dyn Read>) -> Result<PutRequest, Failure> {
        let lease = parse_lease(&self.lease, "bad lease ID")?;
        let mut words = self.words.into_iter().map(bytes);
        let (key, value) = match (words.next(), words.next(), words.next()) {
            (Some(key), None, None) if self.ignore_value => (key, Bytes::new()),
            (Some(_), Some(_), None) if self.ignore_value => {
                return Err(Failure::arguments("put command needs only 1 argument when 'ignore-value' is set"));
            }
            (Some(key), Some(value), None) => (key, value),
            (key, None, None) => match (key, input) {
                (Some(key), Some(input)) => (key, read_value(input)?),
                _ => return Err(wrong_count()),
            },
            _ => return Err(wrong_count()),
        };
        Ok(PutRequest {
            key,
            value,
            lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }
}

fn wrong_count() -> Failure {
    Failure::arguments(
        "put command needs 1 argument and input from stdin or 2 arguments; quote the value if it contains spaces",
    )
}

fn read_value(input: &mut dyn Read) -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    input.read_to_end(&mut value).map_err(|error| Failure::io(format!("cannot read the value: {error}")))?;
    if value.is_empty() {
        return Err(Failure::arguments(
            "put command needs 1 argument and input from stdin or 2 arguments: standard input is empty; to store an \
             empty value, use put KEY ''",
        ));
    }
    Ok(value.into())
}

impl Show for PutResponse {
    const PROTOBUF: bool = true;

    fn protobuf(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    fn simple(&self, text: &mut Text) {
        text.line("OK");
        if let Some(pair) = &self.prev_kv {
            text.pair(pair);
        }
    }

    fn json(&self) -> Json {
        show::answer(&self.header).with_set("prev_kv", self.prev_kv.as_ref().map(show::pair)).into()
    }

    fn fields(&self, lines: &mut Fields) {
        lines.header(&self.header);
        if let Some(pair) = &self.prev_kv {
            lines.pair("Prev", pair);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::show::Format;
    use super::super::show::testing::{header, pair, render};
    use super::*;

    #[test]
    fn output() {
        let answer = PutResponse { header: header(6), prev_kv: Some(pair("k", "v")) };
        assert_eq!(render(Format::Simple, &answer), "OK\nk\nv\n");
        assert_eq!(
            render(Format::Json, &answer),
            "{\"header\":{\"cluster_id\":1,\"member_id\":2,\"revision\":6,\"raft_term\":3},\"prev_kv\":{\"key\":\"aw==\",\"create_revision\":4,\"mod_revision\":5,\"version\":2,\"value\":\"dg==\"}}\n"
        );
        assert_eq!(
            render(Format::Fields, &answer),
            "\"ClusterID\" : 1\n\"MemberID\" : 2\n\"Revision\" : 6\n\"RaftTerm\" : 3\n\"PrevKey\" : \"k\"\n\
             \"PrevCreateRevision\" : 4\n\"PrevModRevision\" : 5\n\"PrevVersion\" : 2\n\"PrevValue\" : \
             \"v\"\n\"PrevLease\" : 0\n"
        );
    }
}
