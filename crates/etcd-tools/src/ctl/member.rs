//! `member list`, `add`, `remove`, `replace`, `update` and `promote`.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use kontiki_api::rpc::{
    MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;

use super::get;
use super::member_id::{self, Resolved};
use super::member_show::{Added, Changed};
use super::member_stopped;
use super::show;

const SETTLING: Duration = Duration::from_secs(7);

/// Commands about members.
#[derive(Subcommand, Debug)]
pub enum MemberCommand {
    /// List the members.
    List {
        /// Read consistency: "l" (linearizable) returns the current membership; "s" (serializable) returns the
        /// contacted member's local view, which may be stale
        #[arg(long, default_value = "l")]
        consistency: String,
    },
    /// Add a member.
    Add(AddArgs),
    /// Remove a member.
    Remove {
        /// Name or hexadecimal ID of the member
        #[arg(num_args = 0.., value_name = "MEMBER")]
        id: Vec<String>,
    },
    /// Replace a member that has lost its data: remove it, then add a new member with the same name and peer URLs.
    Replace {
        /// Name or hexadecimal ID of the member
        member: String,
    },
    /// Change the peer URLs of a member.
    Update(UpdateArgs),
    /// Promote a learner to a voting member.
    Promote {
        /// Name or hexadecimal ID of the member
        #[arg(num_args = 0.., value_name = "MEMBER")]
        id: Vec<String>,
    },
}

/// Arguments and flags of `member add`.
#[derive(Args, Debug)]
pub struct AddArgs {
    /// Name of the new member
    #[arg(num_args = 0..)]
    name: Vec<String>,
    /// Peer URLs of the new member, separated by commas
    #[arg(long, default_value = "", hide_default_value = true)]
    peer_urls: String,
    /// Add the member as a learner, which does not vote until it is promoted
    #[arg(long)]
    learner: bool,
}

/// Arguments and flags of `member update`.
#[derive(Args, Debug)]
pub struct UpdateArgs {
    /// Name or hexadecimal ID of the member
    #[arg(num_args = 0.., value_name = "MEMBER")]
    id: Vec<String>,
    /// New peer URLs of the member, separated by commas
    #[arg(long, default_value = "", hide_default_value = true)]
    peer_urls: String,
}

/// Runs one of the commands.
pub async fn run(context: &Context, command: MemberCommand) -> Result<(), Failure> {
    match command {
        MemberCommand::List { consistency } => list(context, &consistency).await,
        MemberCommand::Add(args) => add(context, args).await,
        MemberCommand::Remove { id } => remove(context, &id).await,
        MemberCommand::Replace { member } => replace(context, &member).await,
        MemberCommand::Update(args) => update(context, args).await,
        MemberCommand::Promote { id } => promote(context, &id).await,
    }
}

/// The list of members, from the cluster or only from the contacted member.
pub async fn members(context: &Context, linearizable: bool) -> Result<MemberListResponse, Failure> {
    let request = MemberListRequest { linearizable };
    context.read(async |from| Ok(from.cluster().member_list(request).await?.into_inner())).await
}

async fn list(context: &Context, consistency: &str) -> Result<(), Failure> {
    let printer = show::printer::<MemberListResponse>(context)?;
    let linearizable = !get::serializable(consistency)?;
    printer.print(&members(context, linearizable).await?)
}

async fn add(context: &Context, args: AddArgs) -> Result<(), Failure> {
    let printer = show::printer::<Added>(context)?;
    let [name] = args.name.as_slice() else {
        let complaint = if args.name.is_empty() { "member name not provided" } else { "too many arguments" };
        return Err(Failure::arguments(format!("{complaint}: use `member add NAME --peer-urls=URL`")));
    };
    let peer_urls = given_urls(&args.peer_urls)?;
    let request = MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: args.learner };
    let answer = context.write(async |to| Ok(to.cluster().member_add(request.clone()).await?.into_inner())).await?;
    printer.print(&Added { name: name.clone(), peer_urls, answer })
}

async fn remove(context: &Context, words: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<Changed>(context)?;
    let Resolved { id, advice } = member_id::resolve(context, only_member(words)?).await?;
    let request = MemberRemoveRequest { id };
    let answer = context.write(async |to| Ok(to.cluster().member_remove(request).await?.into_inner())).await;
    let answer = answer.map_err(|failure| failure.advising(advice))?;
    printer.print(&Changed { id, how: "removed from", header: answer.header, members: answer.members })
}

async fn replace(context: &Context, word: &str) -> Result<(), Failure> {
    let printer = show::printer::<Added>(context)?;
    let list = members(context, true).await?;
    let old = member_id::find(&list.members, word)?.ok_or_else(|| member_id::unknown(&list.members, word))?.clone();
    let stopped = Box::pin(member_stopped::check(context, &list, &old)).await;
    stopped.map_err(|objection| Failure::error(format!("cannot replace member {word}: {objection}")))?;
    let remove = MemberRemoveRequest { id: old.id };
    let remove = async || context.write(async |to| to.cluster().member_remove(remove).await).await;
    when_settled(remove).await?;
    let add = MemberAddRequest { peer_urls: old.peer_urls.clone(), is_learner: old.is_learner };
    let add = async || context.write(async |to| Ok(to.cluster().member_add(add.clone()).await?.into_inner())).await;
    let rest = format!(
        "The old member has been removed. To finish the replacement, run `kontiki ctl member add {} --peer-urls {}`.",
        old.name,
        old.peer_urls.join(",")
    );
    let answer = when_settled(add).await.map_err(|failure| failure.advising(Some(rest)))?;
    printer.print(&Added { name: old.name, peer_urls: old.peer_urls, answer })
}

/// A cluster refuses changes of its members until these have been connected for five seconds. A change that has taken effect
/// is refused the second time, so it can be repeated.
async fn when_settled<T>(change: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let deadline = Instant::now() + SETTLING;
    loop {
        match change().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(SETTLING / 20).await,
            result => return result,
        }
    }
}

async fn update(context: &Context, args: UpdateArgs) -> Result<(), Failure> {
    let printer = show::printer::<Changed>(context)?;
    let word = only_member(&args.id)?;
    let peer_urls = given_urls(&args.peer_urls)?;
    let Resolved { id, advice } = member_id::resolve(context, word).await?;
    let request = MemberUpdateRequest { id, peer_urls };
    let answer = context.write(async |to| Ok(to.cluster().member_update(request.clone()).await?.into_inner())).await;
    let answer = answer.map_err(|failure| failure.advising(advice))?;
    printer.print(&Changed { id, how: "updated in", header: answer.header, members: answer.members })
}

async fn promote(context: &Context, words: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<Changed>(context)?;
    let Resolved { id, advice } = member_id::resolve(context, only_member(words)?).await?;
    let request = MemberPromoteRequest { id };
    let answer = context.write(async |to| Ok(to.cluster().member_promote(request).await?.into_inner())).await;
    let answer = answer.map_err(|failure| failure.advising(advice))?;
    printer.print(&Changed { id, how: "promoted in", header: answer.header, members: answer.members })
}

fn only_member(words: &[String]) -> Result<&str, Failure> {
    match words {
        [word] => Ok(word),
        _ => Err(Failure::arguments(
            "member ID is not provided: specify exactly one member name or ID, as shown by `member list`",
        )),
    }
}

fn given_urls(urls: &str) -> Result<Vec<String>, Failure> {
    let urls: Vec<String> = urls.split(',').map(|url| url.trim().to_string()).filter(|url| !url.is_empty()).collect();
    if urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided: add --peer-urls=URL[,URL]"));
    }
    Ok(urls)
}
