//! `member list`, `add`, `remove`, `replace`, `update` and `promote`.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use kontiki_api::rpc::{
    MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, StatusRequest,
};
use kontiki_cli::Failure;
use kontiki_etcd_client::{Connection, Context};

use super::get;
use super::member_show::{Added, Changed};
use super::show;

const SETTLING: Duration = Duration::from_secs(7);

/// Commands about members.
#[derive(Subcommand, Debug)]
pub enum MemberCommand {
    /// List the members.
    List {
        /// "l" (linearizable) shows the current list; "s" (serializable) shows the contacted member's own list
        #[arg(long, default_value = "l")]
        consistency: String,
    },
    /// Add a member.
    Add(AddArgs),
    /// Remove a member.
    Remove {
        /// ID of the member, in hexadecimal
        #[arg(num_args = 0..)]
        id: Vec<String>,
    },
    /// Replace a member that has lost its data: remove it, and add a new one with its name and its peer URLs.
    Replace {
        /// Name of the member, or its ID in hexadecimal
        member: String,
    },
    /// Change the peer URLs of a member.
    Update(UpdateArgs),
    /// Make a learner a voting member.
    Promote {
        /// ID of the member, in hexadecimal
        #[arg(num_args = 0..)]
        id: Vec<String>,
    },
}

/// Arguments and flags of `member add`.
#[derive(Args, Debug)]
pub struct AddArgs {
    /// Name of the new member
    #[arg(num_args = 0..)]
    name: Vec<String>,
    /// Peer URLs, at which other members can reach it, separated by commas
    #[arg(long, default_value = "", hide_default_value = true)]
    peer_urls: String,
    /// Add it as a learner, which has no vote until it is promoted
    #[arg(long)]
    learner: bool,
}

/// Arguments and flags of `member update`.
#[derive(Args, Debug)]
pub struct UpdateArgs {
    /// ID of the member, in hexadecimal
    #[arg(num_args = 0..)]
    id: Vec<String>,
    /// Its new peer URLs, separated by commas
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
        return Err(Failure::arguments(format!("{complaint}: write member add NAME --peer-urls=URL")));
    };
    let peer_urls = given_urls(&args.peer_urls)?;
    let request = MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: args.learner };
    let answer = context.write(async |to| Ok(to.cluster().member_add(request.clone()).await?.into_inner())).await?;
    printer.print(&Added { name: name.clone(), peer_urls, answer })
}

async fn remove(context: &Context, words: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<Changed>(context)?;
    let id = only_member(words)?;
    let request = MemberRemoveRequest { id };
    let answer = context.write(async |to| Ok(to.cluster().member_remove(request).await?.into_inner())).await?;
    printer.print(&Changed { id, how: "removed from", header: answer.header, members: answer.members })
}

async fn replace(context: &Context, word: &str) -> Result<(), Failure> {
    let printer = show::printer::<Added>(context)?;
    let listed = members(context, true).await?.members;
    let mut meant = listed.into_iter().filter(|member| member.name == word || format!("{:x}", member.id) == word);
    let (Some(old), None) = (meant.next(), meant.next()) else {
        return Err(Failure::arguments(format!(
            "{word:?} is not one member: give an ID that `member list` shows. A member that was just replaced has no name until it is started"
        )));
    };
    for url in &old.client_urls {
        let ask = async |member: &Connection| Ok(member.maintenance().status(StatusRequest {}).await?.into_inner());
        if context.ask_only(url, ask).await.is_ok_and(|status| status.header.is_some_and(|it| it.member_id == old.id)) {
            return Err(Failure::error(format!("member {word} answers at {url}: to replace it, stop it first")));
        }
    }
    let remove = MemberRemoveRequest { id: old.id };
    let remove = async || context.write(async |to| to.cluster().member_remove(remove).await).await;
    when_settled(remove).await?;
    let add = MemberAddRequest { peer_urls: old.peer_urls.clone(), is_learner: old.is_learner };
    let add = async || context.write(async |to| Ok(to.cluster().member_add(add.clone()).await?.into_inner())).await;
    let rest = format!(
        "The old member is removed. Go on with `kontiki ctl member add {} --peer-urls {}`.",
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
    let id = only_member(&args.id)?;
    let request = MemberUpdateRequest { id, peer_urls: given_urls(&args.peer_urls)? };
    let answer = context.write(async |to| Ok(to.cluster().member_update(request.clone()).await?.into_inner())).await?;
    printer.print(&Changed { id, how: "updated in", header: answer.header, members: answer.members })
}

async fn promote(context: &Context, words: &[String]) -> Result<(), Failure> {
    let printer = show::printer::<Changed>(context)?;
    let id = only_member(words)?;
    let request = MemberPromoteRequest { id };
    let answer = context.write(async |to| Ok(to.cluster().member_promote(request).await?.into_inner())).await?;
    printer.print(&Changed { id, how: "promoted in", header: answer.header, members: answer.members })
}

/// Reads a member ID in hexadecimal, as it is printed.
pub fn parse_member(word: &str) -> Result<u64, Failure> {
    u64::from_str_radix(word, 16)
        .map_err(|_| Failure::arguments(format!("bad member ID arg ({word:?} is not a number), expecting ID in Hex")))
}

fn only_member(words: &[String]) -> Result<u64, Failure> {
    match words {
        [word] => parse_member(word),
        _ => Err(Failure::arguments("member ID is not provided: one ID, as `member list` prints it")),
    }
}

fn given_urls(urls: &str) -> Result<Vec<String>, Failure> {
    let urls: Vec<String> = urls.split(',').map(|url| url.trim().to_string()).filter(|url| !url.is_empty()).collect();
    if urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided: add --peer-urls=URL[,URL]"));
    }
    Ok(urls)
}
