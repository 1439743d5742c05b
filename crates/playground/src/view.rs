//! Everything that can be seen of a run at a moment, in the form that `core.d.ts` of the page describes.

use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::{Configuration, GroupId, Index, Node, NodeId, PaceKind, RoleKind};
use kontiki_sim::FrameView;
use serde::Serialize;

use crate::clients::{self, Asked};
use crate::command::LinkKind;
use crate::properties::{PROPERTIES, Property};
use crate::run::{Run, TICK};
use crate::story::{self, Happened, Reign};
use crate::words::{self, EntryView, Letter};

/// The newest entries, events and requests are shown, up to these numbers.
const ENTRIES_MAX: u64 = 60;
const EVENTS_MAX: usize = 400;
const REQUESTS_MAX: usize = 200;

/// See `View` in `core.d.ts`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct View {
    run: u64,
    now: u64,
    end: u64,
    hash: String,
    group: u64,
    members: Vec<MemberView>,
    links: Vec<LinkView>,
    messages: Vec<MessageView>,
    events: Vec<Happened>,
    reigns: Vec<Reign>,
    operations: Vec<Asked>,
    checks: Vec<CheckView>,
    violation: Option<ViolationView>,
    groups: Vec<GroupView>,
    broken: &'static str,
    clients: bool,
    recipe: String,
}

#[derive(Debug, Serialize)]
struct MemberView {
    id: u64,
    process: &'static str,
    membership: &'static str,
    core: Option<CoreView>,
    disk: DiskView,
}

#[derive(Debug, Serialize)]
struct DiskView {
    slower: u32,
    hangs: bool,
    writes: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct CoreView {
    role: &'static str,
    term: u64,
    voted_for: Option<u64>,
    leader: Option<u64>,
    timer: Option<TimerView>,
    votes: Option<VotesView>,
    log: LogView,
    state: Vec<(String, String)>,
    followers: Vec<FollowerView>,
}

#[derive(Debug, Serialize)]
struct TimerView {
    elapsed: u64,
    timeout: u64,
}

#[derive(Debug, Serialize)]
struct VotesView {
    granted: Vec<u64>,
    refused: Vec<u64>,
    voters: usize,
}

#[derive(Debug, Serialize)]
struct LogView {
    snapshot: PositionView,
    last: u64,
    durable: u64,
    commit: u64,
    applied: u64,
    entries: Vec<EntryView>,
}

#[derive(Debug, Serialize)]
struct PositionView {
    index: u64,
    term: u64,
}

#[derive(Debug, Serialize)]
struct FollowerView {
    id: u64,
    #[serde(rename = "match")]
    matched: u64,
    next: u64,
    pace: &'static str,
    silent: u64,
}

#[derive(Debug, Serialize)]
struct LinkView {
    from: u64,
    to: u64,
    cut: bool,
    quality: &'static str,
}

#[derive(Debug, Serialize)]
struct MessageView {
    id: u64,
    from: u64,
    to: u64,
    kind: &'static str,
    agrees: Option<bool>,
    term: u64,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    purpose: Option<words::Purpose>,
    sent: u64,
    arrives: u64,
    held: bool,
}

#[derive(Debug, Serialize)]
struct CheckView {
    id: &'static str,
    name: &'static str,
    means: &'static str,
    holds: bool,
    compared: u64,
    /// What was seen, if it does not hold.
    what: Option<String>,
}

#[derive(Debug, Serialize)]
struct ViolationView {
    name: &'static str,
    at: u64,
    text: String,
}

#[derive(Debug, Serialize)]
struct GroupView {
    group: u64,
    leader: Option<u64>,
    term: u64,
    commit: u64,
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// Looks at a run, and at one of its groups in detail.
pub fn view(run: &mut Run, number: u64, group: GroupId) -> View {
    let clients_fault = run.check_clients();
    let run = &*run;
    let configuration = membership(run, group);
    let cluster = run.cluster();
    let ids = cluster.ids();
    let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to))).filter(|(from, to)| from != to);
    let story = story::of(run.story());
    let in_group = |event: &&Happened| event.group.is_none_or(|own| own == group);
    let mut events: Vec<Happened> = story.events.iter().rev().filter(in_group).take(EVENTS_MAX).cloned().collect();
    events.reverse();
    let clients = clients::of(run.clients());
    let asked = clients.asked();
    View {
        run: number,
        now: micros(run.now()),
        end: micros(run.end()),
        hash: run.hash(),
        group: group.0,
        members: ids.iter().map(|id| member(run, *id, group, &configuration)).collect(),
        links: pairs.filter_map(|(from, to)| link(run, from, to)).collect(),
        messages: cluster.frames().into_iter().filter(|frame| frame.frame.group() == group).map(message).collect(),
        events,
        reigns: story.reigns.iter().filter(|reign| reign.group == group).cloned().collect(),
        operations: asked[asked.len().saturating_sub(REQUESTS_MAX)..].to_vec(),
        checks: PROPERTIES.iter().map(|property| check(run, &story, asked, &clients_fault, property)).collect(),
        violation: run.violation().map(|violation| ViolationView {
            name: violation.property,
            at: micros(violation.at),
            text: violation.what.clone(),
        }),
        groups: (1..=run.recipe().groups).map(|group| group_view(run, GroupId(group))).collect(),
        broken: run.recipe().rule.name(),
        clients: clients.work,
        recipe: run.recipe().to_string(),
    }
}

/// The newest configuration of a group that any running member has.
pub fn membership(run: &Run, group: GroupId) -> Arc<Configuration> {
    let cluster = run.cluster();
    let running = cluster.ids().into_iter().filter_map(|id| cluster.engine(id)?.node(group));
    let newest = running.max_by_key(|node| (node.term(), node.commit_index()));
    match newest {
        Some(node) if !node.configuration().members().is_empty() => node.configuration().clone(),
        _ => Arc::new(Configuration::of((1..=run.recipe().members).map(NodeId))),
    }
}

fn member(run: &Run, id: NodeId, group: GroupId, configuration: &Configuration) -> MemberView {
    let process = run.cluster().member_view(id);
    let node = run.cluster().engine(id).and_then(|engine| engine.node(group));
    MemberView {
        id: id.0,
        process: match process {
            Some(process) if process.paused => "paused",
            Some(process) if process.runs => "running",
            _ => "down",
        },
        membership: match () {
            () if configuration.is_voter(id) => "voter",
            () if configuration.is_member(id) => "learner",
            () => "none",
        },
        core: node.map(|node| core(run, node, group)),
        disk: DiskView {
            slower: process.map_or(1, |process| process.disk_slower),
            hangs: process.is_some_and(|process| process.disk_hangs),
            writes: process.is_some_and(|process| process.disk_writes),
        },
    }
}

/// The name of a role.
pub fn role(role: RoleKind) -> &'static str {
    match role {
        RoleKind::Follower => "follower",
        RoleKind::PreCandidate => "pre-candidate",
        RoleKind::Candidate => "candidate",
        RoleKind::Leader => "leader",
    }
}

fn core(run: &Run, node: &Node, group: GroupId) -> CoreView {
    let tick = micros(TICK);
    let engine = run.cluster().engine(node.id());
    let (last, compacted) = (node.last_index(), node.compacted());
    let first = Index((last.0 + 1).saturating_sub(ENTRIES_MAX).max(compacted.index.0 + 1));
    let entries = match engine {
        Some(engine) if first <= last => engine.log().entries(group, first, last, u64::MAX).unwrap_or_default(),
        _ => Vec::new(),
    };
    let state = engine.and_then(|engine| engine.machine(group)).map(|machine| &machine.state.values);
    let votes: Vec<(NodeId, bool)> = node.votes().collect();
    let of = |agrees: bool| votes.iter().filter(|(_, granted)| *granted == agrees).map(|(id, _)| id.0).collect();
    let asks = matches!(node.role(), RoleKind::PreCandidate | RoleKind::Candidate);
    CoreView {
        role: role(node.role()),
        term: node.term().0,
        voted_for: node.voted_for().map(|id| id.0),
        leader: node.leader().map(|id| id.0),
        timer: node.election_timer().map(|(elapsed, timeout)| TimerView {
            elapsed: u64::from(elapsed) * tick,
            timeout: u64::from(timeout) * tick,
        }),
        votes: asks.then(|| VotesView {
            granted: of(true),
            refused: of(false),
            voters: node.configuration().voters.len(),
        }),
        log: LogView {
            snapshot: PositionView { index: compacted.index.0, term: compacted.term.0 },
            last: last.0,
            durable: node.durable_index().0,
            commit: node.commit_index().0,
            applied: node.applied().0,
            entries: entries.iter().map(words::entry).collect(),
        },
        state: state.into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())).collect(),
        followers: node
            .peers()
            .map(|peer| FollowerView {
                id: peer.id.0,
                matched: peer.match_index.0,
                next: peer.next_index.0,
                pace: match peer.pace {
                    PaceKind::Probe => "probe",
                    PaceKind::Replicate => "replicate",
                    PaceKind::Snapshot => "snapshot",
                },
                silent: peer.silent_ticks * tick,
            })
            .collect(),
    }
}

fn link(run: &Run, from: NodeId, to: NodeId) -> Option<LinkView> {
    let link = run.cluster().link_view(from, to)?;
    let quality = LinkKind::of(link.quality, run.good_link()).name();
    Some(LinkView { from: from.0, to: to.0, cut: link.cut, quality })
}

fn message(frame: FrameView) -> MessageView {
    let FrameView { id, from, to, sent, arrives, frame } = frame;
    let Letter { kind, agrees, term, text, purpose } = words::letter(&frame);
    MessageView {
        id,
        from: from.0,
        to: to.0,
        kind,
        agrees,
        term,
        text,
        purpose,
        sent: micros(sent),
        arrives: micros(arrives.unwrap_or(sent)),
        held: arrives.is_none(),
    }
}

fn check(
    run: &Run,
    story: &story::Story,
    asked: &[Asked],
    clients_fault: &Option<String>,
    property: &Property,
) -> CheckView {
    let Property { id, name, means } = *property;
    let violation = run.violation().filter(|violation| violation.property == name);
    let (compared, what) = if id == "linearizability" {
        (asked.iter().filter(|one| one.outcome == "done").count() as u64, clients_fault.clone())
    } else {
        let compared = story.compared.get(name).copied().unwrap_or_default();
        (compared, violation.map(|violation| violation.what.clone()))
    };
    CheckView { id, name, means, holds: what.is_none(), compared, what }
}

fn group_view(run: &Run, group: GroupId) -> GroupView {
    let cluster = run.cluster();
    let nodes = cluster.ids().into_iter().filter_map(|id| cluster.engine(id)?.node(group));
    let (term, commit) =
        nodes.fold((0, 0), |(term, commit), node| (node.term().0.max(term), node.commit_index().0.max(commit)));
    GroupView { group: group.0, leader: cluster.leader(group).map(|id| id.0), term, commit }
}
