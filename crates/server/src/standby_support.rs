//! Checks that every member can apply the log entries of a standby. A member of an earlier version would stop at the
//! first one.

use std::time::Duration;

use kontiki_raft::NodeId;
use prost::Message as _;
use tonic::Status;

use crate::shared::Server;

const TIMEOUT: Duration = Duration::from_secs(1);

/// The part of a member's status for its peers that matters here. `web/health.rs` has the whole message.
#[derive(Clone, PartialEq, prost::Message)]
struct Told {
    #[prost(bool, tag = "10")]
    knows_standbys: bool,
}

pub(crate) async fn check_all_members(server: &Server) -> Result<(), Status> {
    let cluster = server.cluster();
    let Some(transport) = cluster.transport() else { return Ok(()) };
    let own = server.current_header().member_id;
    // A member without a name has never been started.
    for member in cluster.members().into_iter().filter(|member| member.id != own && !member.name.is_empty()) {
        let problem = match transport.ask_status(NodeId(member.id), TIMEOUT).await {
            Ok(Some(bytes)) if Told::decode(bytes.clone()).is_ok_and(|told| told.knows_standbys) => continue,
            Ok(_) => "is starting or is running an older version",
            Err(_) => "is not responding",
        };
        return Err(Status::unavailable(format!(
            "kontiki: cannot set up a standby until all members are running this version: member {:x} {problem}",
            member.id
        )));
    }
    Ok(())
}
