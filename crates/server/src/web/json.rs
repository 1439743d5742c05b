//! Requests and responses of the gateway as JSON.

use bytes::Bytes;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Status;

use super::reading;
use crate::call::dispatch::Codec;
use crate::shared::Server;

/// JSON in the form that grpc-gateway writes.
pub(crate) struct Json;

impl Codec for Json {
    const COPIES: usize = 3;

    /// Each of them is an object.
    fn txn_parts(bytes: &[u8]) -> usize {
        bytes.iter().filter(|byte| **byte == b'{').count()
    }

    /// An empty body is an empty request. Everything after the first JSON value is ignored.
    fn decode<T: Message + Default + DeserializeOwned>(bytes: Bytes) -> Result<T, Status> {
        match reading::first_value(&bytes) {
            None => Ok(T::default()),
            Some(read) => read.map(|(request, _)| request).map_err(|error| malformed(&error)),
        }
    }

    fn encode<T: Message + Serialize>(message: &T) -> Result<Bytes, Status> {
        let text = serde_json::to_vec(message);
        text.map(Bytes::from).map_err(|error| Status::internal(format!("cannot encode the response as JSON: {error}")))
    }
}

/// The status for a body that is no valid request of the call.
pub(crate) fn malformed(error: &serde_json::Error) -> Status {
    Status::invalid_argument(format!("the request is not valid JSON for this method: {error}"))
}

/// The largest body that is read. Base64 needs four bytes for three, and escapes and field names need some room as
/// well.
pub(crate) fn json_bytes_max(server: &Server) -> usize {
    server.settings.message_bytes_max() * 2
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use kontiki_api::{kv, rpc};

    fn encode<T: Message + Serialize>(message: &T) -> String {
        String::from_utf8(Json::encode(message).unwrap().to_vec()).unwrap()
    }

    #[test]
    fn answers_look_as_etcds_gateway_writes_them() {
        let header = rpc::ResponseHeader { cluster_id: 14841639068965178418, member_id: 7, revision: 3, raft_term: 2 };
        let kvs = vec![kv::KeyValue {
            key: "foo".into(),
            value: "bar".into(),
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            lease: 0,
        }];
        let response = rpc::RangeResponse { header: Some(header), kvs, more: false, count: 1 };
        assert_eq!(
            encode(&response),
            "{\"header\":{\"cluster_id\":\"14841639068965178418\",\"member_id\":\"7\",\"revision\":\"3\",\
             \"raft_term\":\"2\"},\"kvs\":[{\"key\":\"Zm9v\",\"create_revision\":\"2\",\"mod_revision\":\"3\",\
             \"version\":\"2\",\"value\":\"YmFy\"}],\"count\":\"1\"}"
        );
        let hash = rpc::HashKvResponse { hash: 5, compact_revision: -1, ..rpc::HashKvResponse::default() };
        assert_eq!(encode(&hash), "{\"hash\":5,\"compact_revision\":\"-1\"}");
        let grant = rpc::LeaseGrantResponse { id: 9, ttl: 60, ..rpc::LeaseGrantResponse::default() };
        assert_eq!(encode(&grant), "{\"ID\":\"9\",\"TTL\":\"60\"}");
    }

    #[test]
    fn requests_may_be_written_in_many_ways() {
        let decode = |text: &str| Json::decode::<rpc::RangeRequest>(Bytes::copy_from_slice(text.as_bytes()));
        let plain = decode(r#"{"key":"Zm9v","range_end":"Zm9w","limit":"5","sort_order":"DESCEND"}"#).unwrap();
        assert_eq!((plain.key.as_ref(), plain.limit, plain.sort_order), (b"foo".as_slice(), 5, 2));
        assert_eq!(decode(r#"{"key":"Zm9v","rangeEnd":"Zm9w","limit":5,"sortOrder":2,"unknown":[1]}"#).unwrap(), plain);
        assert_eq!(decode("").unwrap(), rpc::RangeRequest::default());
        assert_eq!(decode(r#"{"key":null,"limit":null}"#).unwrap(), rpc::RangeRequest::default());
        assert_eq!(
            decode(r#"{"limit":5,"sort_order":null} {"limit":6} ]"#).unwrap().limit,
            5,
            "the first value counts"
        );
        let orders = [("-1", -1), ("7", 7), ("\"NO_SUCH\"", 0), ("\"ASCEND\"", 1), ("2", 2)];
        for (written, number) in orders {
            assert_eq!(decode(&format!("{{\"sort_order\":{written}}}")).unwrap().sort_order, number, "{written}");
        }
        for bad in ["{", "[]", r#"{"limit":"many"}"#, r#"{"key":"***"}"#] {
            assert_eq!(decode(bad).unwrap_err().code(), tonic::Code::InvalidArgument, "{bad}");
        }
    }

    #[test]
    fn transactions_and_watches_read_their_unions() {
        let text = r#"{"compare":[{"result":"EQUAL","target":"VERSION","key":"Zm9v","version":"0"}],
                       "success":[{"request_put":{"key":"Zm9v","value":"YmFy"}}],
                       "failure":[{"requestRange":{"key":"Zm9v"}}]}"#;
        let txn: rpc::TxnRequest = Json::decode(Bytes::from_static(text.as_bytes())).unwrap();
        assert_eq!(txn.compare[0].target_union, Some(rpc::compare::TargetUnion::Version(0)));
        assert!(matches!(txn.success[0].request, Some(rpc::request_op::Request::RequestPut(_))));
        assert!(matches!(txn.failure[0].request, Some(rpc::request_op::Request::RequestRange(_))));
        let text = r#"{"create_request":{"key":"Zm9v","filters":["NOPUT"]}}"#;
        let watch: rpc::WatchRequest = Json::decode(Bytes::from_static(text.as_bytes())).unwrap();
        assert!(matches!(watch.request_union, Some(rpc::watch_request::RequestUnion::CreateRequest(_))));
    }
}
