//! What etcd's gRPC adds to the framing in `kontiki-net`: its metadata, and the texts of its errors.

mod message;
mod metadata;

pub(crate) use kontiki_net::grpc::{MessageReader, PREFIX, ResponseStream, pack, refuse, respond_unary, within};
pub(crate) use message::{decode, encode, requests, write_prefix};
pub(crate) use metadata::{Metadata, token};
