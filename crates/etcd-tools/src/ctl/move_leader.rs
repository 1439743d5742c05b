//! `move-leader`: only the leader can hand over its leadership, so the command finds it first.

use clap::Args;
use kontiki_api::rpc::{MoveLeaderRequest, MoveLeaderResponse, StatusRequest};
use kontiki_cli::Failure;
use kontiki_cli::output::json::Json;
use kontiki_etcd_client::Context;
use prost::Message;

use super::member::members;
use super::member_id::{self, Resolved};
use super::show::{self, Show, Text};

/// Arguments of `move-leader`.
#[derive(Args, Debug)]
pub struct MoveLeaderArgs {
    /// Name or hexadecimal ID of the new leader, as shown by `member list`
    #[arg(num_args = 0.., value_name = "MEMBER")]
    id: Vec<String>,
}

/// A finished move.
struct Moved {
    from: u64,
    to: u64,
    answer: MoveLeaderResponse,
}

/// Moves the leadership.
pub async fn run(context: &Context, args: MoveLeaderArgs) -> Result<(), Failure> {
    let printer = show::printer::<Moved>(context)?;
    let [word] = args.id.as_slice() else {
        return Err(Failure::arguments(
            "move-leader command needs 1 argument: the name or ID of the new leader, as shown by `member list`",
        ));
    };
    let Resolved { id: to, advice } = member_id::resolve(context, word).await?;
    let (leader, endpoint) = find_leader(context).await?;
    let request = MoveLeaderRequest { target_id: to };
    let answer = context
        .ask_endpoint(&endpoint, async |leader| Ok(leader.maintenance().move_leader(request).await?.into_inner()))
        .await
        .map_err(|error| Failure::error(error).advising(advice))?;
    printer.print(&Moved { from: leader, to, answer })
}

/// The leader and one of its endpoints: a given one or, if none fits, one from the cluster's list.
async fn find_leader(context: &Context) -> Result<(u64, String), Failure> {
    let mut endpoints = context.settings.endpoints.clone();
    let known = members(context, false).await?.members.into_iter().flat_map(|member| member.client_urls);
    endpoints.extend(known);
    for endpoint in &endpoints {
        let status = context
            .ask_endpoint(endpoint, async |member| {
                Ok(member.maintenance().status(StatusRequest {}).await?.into_inner())
            })
            .await;
        let Ok(status) = status else { continue }; // a member that cannot be reached cannot hand over the leadership
        if status.leader != 0 && status.leader == status.header.unwrap_or_default().member_id {
            return Ok((status.leader, endpoint.clone()));
        }
    }
    Err(Failure::arguments(format!(
        "no leader endpoint given at {endpoints:?}; add the leader's address to --endpoints"
    )))
}

impl Show for Moved {
    const FIELDS: bool = false;
    const PROTOBUF: bool = true;

    fn protobuf(&self) -> Vec<u8> {
        self.answer.encode_to_vec()
    }

    fn simple(&self, text: &mut Text) {
        text.line(format!("Leadership transferred from {:x} to {:x}", self.from, self.to));
    }

    fn json(&self) -> Json {
        show::answer(&self.answer.header).into()
    }
}
