//! The graph of dependencies between transactions, and the cycles that snapshot isolation forbids.
//!
//! A history has snapshot isolation exactly if every cycle has two anti-dependencies in a row (Cerone and Gotsman, 2016).
//! The search therefore knows each transaction twice: as reached by an anti-dependency, from where no second one leads on,
//! and as reached in another way. Every cycle in that graph is forbidden. The names are those of Adya (1999).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// Why one transaction comes before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edge {
    /// The second has replaced what the first wrote.
    WriteWrite,
    /// The second has read what the first wrote.
    WriteRead,
    /// The second has replaced what the first read. This is an anti-dependency.
    ReadWrite,
}

/// A transaction, and true if it was reached by an anti-dependency.
type Node = (u64, bool);

/// Transactions and their dependencies.
#[derive(Debug, Default)]
pub struct Graph(BTreeMap<u64, Vec<(Edge, u64)>>);

impl Graph {
    pub fn add(&mut self, from: u64, edge: Edge, to: u64) {
        if from != to {
            self.0.entry(from).or_default().push((edge, to));
        }
    }

    /// Describes a forbidden cycle, if there is one. The simplest kinds are looked for first.
    pub fn forbidden_cycle(&self) -> Option<String> {
        let cycle =
            [Edge::WriteWrite, Edge::WriteRead, Edge::ReadWrite].into_iter().find_map(|up_to| self.find(up_to))?;
        let count = |kind| cycle.iter().filter(|(_, edge)| *edge == kind).count();
        let name = match (count(Edge::ReadWrite), count(Edge::WriteRead)) {
            (0, 0) => "G0",
            (0, _) => "G1c",
            (1, _) => "G-single",
            _ => "G-nonadjacent",
        };
        let mut text = format!("{name}: there is the cycle");
        for (transaction, edge) in &cycle {
            let _ = write!(text, " T{transaction} {edge:?}");
        }
        Some(format!("{text} T{}", cycle.first()?.0))
    }

    /// A cycle of the kinds of edges up to this one: each transaction with the edge that leaves it.
    fn find(&self, up_to: Edge) -> Option<Vec<(u64, Edge)>> {
        let mut finished: BTreeSet<Node> = BTreeSet::new();
        for root in self.0.keys() {
            // Each node on the path, with the number of its edges that were tried.
            let mut path: Vec<(Node, usize)> = vec![((*root, false), 0)];
            let mut on_path = BTreeMap::from([((*root, false), 0)]);
            while let Some((node, tried)) = path.last_mut() {
                let node = *node;
                let Some(&(edge, to)) = self.0.get(&node.0).and_then(|edges| edges.get(*tried)) else {
                    finished.insert(node);
                    on_path.remove(&node);
                    path.pop();
                    continue;
                };
                *tried += 1;
                let next = (to, edge == Edge::ReadWrite);
                if edge > up_to || (node.1 && next.1) || finished.contains(&next) {
                    continue;
                }
                if let Some(place) = on_path.get(&next) {
                    let steps = path[*place..].iter().map(|((from, _), tried)| (*from, self.0[from][tried - 1].0));
                    return Some(steps.collect());
                }
                on_path.insert(next, path.len());
                path.push((next, 0));
            }
        }
        None
    }
}
