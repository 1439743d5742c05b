//! The order in which this process has taken locks so far.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::panic::Location;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A class of locks, or a single lock. Numbers are never reused.
pub type Node = u64;

#[derive(Clone, Copy)]
pub struct LockId {
    pub class: Node,
    pub instance: Node,
}

/// A lock, and the call that took it.
#[derive(Clone, Copy)]
pub struct Acquisition {
    pub lock: LockId,
    pub content: &'static str,
    pub place: &'static Location<'static>,
}

#[derive(Clone, Copy)]
struct Edge {
    held: Acquisition,
    wanted: Acquisition,
}

/// Edges that deadlock if each is on its own thread. The first one is new.
pub struct Cycle(Vec<Edge>);

pub struct Graph {
    classes: BTreeMap<(&'static Location<'static>, &'static str), Node>,
    successors: BTreeMap<Node, BTreeMap<Node, Edge>>,
    next_node: Node,
}

pub fn graph() -> MutexGuard<'static, Graph> {
    static GRAPH: Mutex<Graph> =
        Mutex::new(Graph { classes: BTreeMap::new(), successors: BTreeMap::new(), next_node: 0 });
    GRAPH.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Graph {
    pub fn register(&mut self, created: &'static Location<'static>, content: &'static str) -> LockId {
        let instance = self.next_node;
        let class = *self.classes.entry((created, content)).or_insert(instance + 1);
        self.next_node += 2;
        LockId { class, instance }
    }

    /// Forgets a dropped lock. Edges that lead to it can no longer be part of a cycle.
    pub fn remove(&mut self, instance: Node) {
        self.successors.remove(&instance);
    }

    /// Records that a thread waits for one lock while it holds another, unless that closes a cycle.
    pub fn add(&mut self, held: Acquisition, wanted: Acquisition) -> Result<(), Cycle> {
        let (from, to) = if held.lock.class == wanted.lock.class {
            (held.lock.instance, wanted.lock.instance)
        } else {
            (held.lock.class, wanted.lock.class)
        };
        if self.successors.get(&from).is_some_and(|edges| edges.contains_key(&to)) {
            return Ok(());
        }
        let edge = Edge { held, wanted };
        if let Some(mut way_back) = self.shortest_path(to, from) {
            way_back.insert(0, edge);
            return Err(Cycle(way_back));
        }
        self.successors.entry(from).or_default().insert(to, edge);
        Ok(())
    }

    fn shortest_path(&self, start: Node, goal: Node) -> Option<Vec<Edge>> {
        let mut visited = BTreeSet::new();
        let mut queue = VecDeque::from([(start, Vec::new())]);
        while let Some((node, path)) = queue.pop_front() {
            if node == goal {
                return Some(path);
            }
            for (next, edge) in self.successors.get(&node).into_iter().flatten() {
                if visited.insert(*next) {
                    queue.push_back((*next, [&path[..], &[*edge]].concat()));
                }
            }
        }
        None
    }
}

impl fmt::Display for Acquisition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ({})", self.content, self.place)
    }
}

impl fmt::Display for Cycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "lock order violation: these calls can deadlock")?;
        self.0.iter().try_for_each(|Edge { held, wanted }| writeln!(f, "  taking {wanted} while holding {held}"))
    }
}
