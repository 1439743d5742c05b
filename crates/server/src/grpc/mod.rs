//! What etcd's gRPC adds to the framing in `kontiki-rpc-server`: its metadata, and the texts of its errors.

mod message;
mod metadata;

pub(crate) use kontiki_rpc_server::grpc::{MessageReader, PREFIX, ResponseStream, pack, refuse, respond_unary, within};
pub(crate) use message::{decode, encode, requests, write_prefix};
pub(crate) use metadata::{Metadata, token};
