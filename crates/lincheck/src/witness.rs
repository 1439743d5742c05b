//! The evidence that a history is not linearizable, as data and as a picture.

use std::fmt;

use crate::model::Model;
use crate::partition::OperationOf;

/// The number of operations that are printed. Of a longer order, these are the last ones.
const PRINTED_MAX: usize = 24;

/// The width of the picture in columns.
const WIDTH: usize = 40;

/// The evidence that a history is not linearizable.
///
/// The history of this key *up to the return of* [`refused`](Self::refused) has no legal order. Up to any earlier
/// return it has one. The order shown is the longest one that was found; there may be others. The cause may be an
/// earlier operation than the refused one: a lost write is noticed only by a later read.
pub struct Witness<M: Model> {
    /// The key.
    pub key: M::Key,
    /// The number of answered operations on the key before the order below. At some moment all of them had returned. No
    /// other order of them would help, so the search has forgotten theirs.
    pub explained_before: usize,
    /// The last few of these operations, by the time of their returns, after the unknown operations that took effect
    /// before that moment.
    pub earlier: Vec<OperationOf<M>>,
    /// The longest legal order found.
    pub prefix: Vec<OperationOf<M>>,
    /// The state after it.
    pub state: M::State,
    /// The operation that had to come next, because it returned, but is not possible in this state.
    pub refused: OperationOf<M>,
    /// Other operations that were open at that moment and are not in the order. It does not help if they take effect
    /// first.
    pub open: Vec<OperationOf<M>>,
}

impl<M: Model> fmt::Display for Witness<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, explained_before, earlier, prefix, state, refused, open } = self;
        writeln!(
            f,
            "not linearizable: key {key:?}, after {} operations were linearized",
            explained_before + prefix.len()
        )?;
        let shown = &prefix[prefix.len().saturating_sub(PRINTED_MAX)..];
        let scale = Scale::of(earlier.iter().chain(shown).chain([refused]).chain(open));
        for operation in earlier {
            line::<M>(f, &scale, "earlier", operation)?;
        }
        for (place, operation) in prefix.iter().enumerate().skip(prefix.len() - shown.len()) {
            line::<M>(f, &scale, &(explained_before + place + 1).to_string(), operation)?;
        }
        writeln!(f, "  here the state is {state:?}")?;
        line::<M>(f, &scale, "refused", refused)?;
        for operation in open {
            line::<M>(f, &scale, "open", operation)?;
        }
        Ok(())
    }
}

impl<M: Model> fmt::Debug for Witness<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Prints an operation: its position, its client, its time as a bar, its input and its result.
fn line<M: Model>(f: &mut fmt::Formatter<'_>, scale: &Scale, place: &str, operation: &OperationOf<M>) -> fmt::Result {
    let bar = scale.bar(operation.invoke, operation.returned());
    write!(f, "  {place:>7}  client {:<4} {bar}  {:?}", operation.client, operation.input)?;
    match operation.output() {
        Some(output) => writeln!(f, " → {output:?}"),
        None => writeln!(f, " → ?"),
    }
}

/// The times in the picture. Each has its own column if there is room, because their order matters and not their
/// distance.
struct Scale {
    moments: Vec<u64>,
}

impl Scale {
    fn of<'a, I: 'a, O: 'a>(operations: impl Iterator<Item = &'a crate::Operation<I, O>>) -> Self {
        let mut moments: Vec<u64> =
            operations.flat_map(|operation| [Some(operation.invoke), operation.returned()]).flatten().collect();
        moments.sort_unstable();
        moments.dedup();
        Self { moments }
    }

    fn column(&self, moment: u64) -> usize {
        let rank = self.moments.partition_point(|&other| other < moment);
        let last = self.moments.len().saturating_sub(1).max(1);
        rank * (WIDTH - 1) / last
    }

    /// `├──┤`, or `├╌╌…` to the edge if the end is not known.
    fn bar(&self, invoke: u64, returned: Option<u64>) -> String {
        let start = self.column(invoke);
        let end = returned.map(|returned| self.column(returned));
        (0..WIDTH)
            .map(|column| match end {
                _ if column < start => ' ',
                Some(end) if column > end => ' ',
                Some(end) if start == end => '│',
                _ if column == start => '├',
                Some(end) if column == end => '┤',
                Some(_) => '─',
                None => '╌',
            })
            .collect()
    }
}
