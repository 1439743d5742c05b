//! A future can be neither cloned nor hashed. But a command is deterministic, so the answers that it has received identify its state.
//! This is the tree of those answers. To branch off, a new process replays the path from the root.

use std::cell::RefCell;
use std::collections::VecDeque;

use super::calls::{Answer, Invocation};
use super::process::{Next, Process};
use crate::bug::PLANTED;

/// Most paths go on without branching, so the processes at their ends are kept.
const LIVE_MAX: usize = 32;

/// The state of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RunId(usize);

enum Origin {
    Start(Invocation, u8),
    Answer(RunId, Answer),
}

struct Node {
    origin: Origin,
    next: Next,
    children: Vec<RunId>,
}

pub struct Runs {
    /// The planted bug, or zero.
    bug: u8,
    roots: Vec<RunId>,
    nodes: Vec<Node>,
}

thread_local! {
    /// A process cannot move to another thread. These belong to the `Runs` that was created last on this thread, or that a checker
    /// has brought here.
    static LIVE: RefCell<VecDeque<(RunId, Process)>> = RefCell::default();
}

impl Runs {
    pub fn new(bug: u8) -> Runs {
        LIVE.take();
        Runs { bug, roots: Vec::new(), nodes: Vec::new() }
    }

    pub fn next(&self, run: RunId) -> &Next {
        &self.nodes[run.0].next
    }

    pub fn start(&mut self, invocation: Invocation, number: u8) -> RunId {
        let is_same =
            |root: &&RunId| matches!(self.nodes[root.0].origin, Origin::Start(i, n) if i == invocation && n == number);
        if let Some(root) = self.roots.iter().find(is_same) {
            return *root;
        }
        PLANTED.set(self.bug);
        let (process, next) = Process::start(invocation, number);
        let root = self.add(Origin::Start(invocation, number), process, next);
        self.roots.push(root);
        root
    }

    pub fn resume(&mut self, run: RunId, answer: Answer) -> RunId {
        let is_same =
            |child: &&RunId| matches!(&self.nodes[child.0].origin, Origin::Answer(_, known) if *known == answer);
        if let Some(child) = self.nodes[run.0].children.iter().find(is_same) {
            return *child;
        }
        PLANTED.set(self.bug);
        let mut process = self.process_at(run);
        let next = process.resume(answer.clone());
        let child = self.add(Origin::Answer(run, answer), process, next);
        self.nodes[run.0].children.push(child);
        child
    }

    fn add(&mut self, origin: Origin, process: Process, next: Next) -> RunId {
        let run = RunId(self.nodes.len());
        if matches!(next, Next::Calls(_)) {
            LIVE.with_borrow_mut(|live| {
                live.push_front((run, process));
                live.truncate(LIVE_MAX);
            });
        }
        self.nodes.push(Node { origin, next, children: Vec::new() });
        run
    }

    fn process_at(&self, run: RunId) -> Process {
        let kept = LIVE.with_borrow_mut(|live| live.remove(live.iter().position(|(id, _)| *id == run)?));
        match (kept, &self.nodes[run.0].origin) {
            (Some((_, process)), _) => process,
            (None, Origin::Start(invocation, number)) => Process::start(*invocation, *number).0,
            (None, Origin::Answer(parent, answer)) => {
                let mut process = self.process_at(*parent);
                process.resume(answer.clone());
                process
            }
        }
    }
}
