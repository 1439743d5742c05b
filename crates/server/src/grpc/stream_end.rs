//! The reasons why a streaming call ends early.

use kontiki_net::grpc::Gone;
use tonic::Status;

/// Why a stream ended early.
#[derive(Debug)]
pub(crate) enum StreamEnd {
    /// The server ends it with this status.
    Refused(Status),
    /// The client is gone.
    Gone,
}

impl From<Status> for StreamEnd {
    fn from(status: Status) -> StreamEnd {
        StreamEnd::Refused(status)
    }
}

impl From<Gone> for StreamEnd {
    fn from(_: Gone) -> StreamEnd {
        StreamEnd::Gone
    }
}

impl From<StreamEnd> for Status {
    fn from(end: StreamEnd) -> Status {
        match end {
            StreamEnd::Refused(status) => status,
            StreamEnd::Gone => Gone.into(),
        }
    }
}
