//! Histories: the calls of clients, their results, and when they began and ended.

use std::collections::BTreeMap;
use std::fmt;

/// How an operation ended, from the point of view of its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Return<O> {
    /// The client received a result.
    Done {
        /// When it received the result.
        time: u64,
        /// The result.
        output: O,
    },
    /// The client never learned the outcome, because of a timeout or a lost connection. The operation may take effect
    /// at any time after it was invoked, or never.
    Unknown,
}

/// One call of one client. Calls that certainly had no effect do not belong in a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The client. It has at most one open call at a time, apart from calls with an unknown outcome.
    pub client: u64,
    /// When it was invoked, in any unit.
    pub invoke: u64,
    /// What the client asked for.
    pub input: I,
    /// How it ended.
    pub result: Return<O>,
}

impl<I, O> Operation<I, O> {
    /// The result, if the client received one.
    pub fn output(&self) -> Option<&O> {
        match &self.result {
            Return::Done { output, .. } => Some(output),
            Return::Unknown => None,
        }
    }

    /// When the client received the result, if it did.
    pub fn returned(&self) -> Option<u64> {
        match self.result {
            Return::Done { time, .. } => Some(time),
            Return::Unknown => None,
        }
    }
}

/// The positions of an operation's beginning and end in the sequence of all events. The checkers compare these
/// positions and not times, because two events can have the same time and still be in a known order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: Option<usize>,
}

/// Operations in the order of their invocations.
#[derive(Clone, Debug)]
pub struct History<I, O> {
    operations: Vec<Operation<I, O>>,
    spans: Vec<Span>,
}

impl<I, O> History<I, O> {
    /// A builder that takes events in the order in which they happen.
    pub fn builder() -> HistoryBuilder<I, O> {
        HistoryBuilder { calls: Vec::new(), open: BTreeMap::new(), events: 0, now: 0 }
    }

    /// A history of completed records.
    ///
    /// If a return and an invocation have the same time, nobody knows which came first. They count as concurrent, even
    /// if they belong to the same client. If this loses too much, use [`History::builder`], which keeps the order of
    /// events.
    ///
    /// # Errors
    /// If an operation returned before it was invoked, or if two answered calls of one client overlap.
    pub fn from_operations(mut operations: Vec<Operation<I, O>>) -> Result<Self, HistoryError> {
        operations.sort_by_key(|operation| operation.invoke);
        let mut busy_until: BTreeMap<u64, u64> = BTreeMap::new();
        for operation in &operations {
            let Operation { client, invoke, .. } = *operation;
            if busy_until.get(&client).is_some_and(|&until| until > invoke) {
                return Err(HistoryError::Overlap { client, time: invoke });
            }
            let Some(returned) = operation.returned() else { continue };
            if returned < invoke {
                return Err(HistoryError::ReturnBeforeInvoke { client, invoke, returned });
            }
            busy_until.insert(client, returned);
        }
        let spans = spans(&operations);
        Ok(Self { operations, spans })
    }

    /// All operations, in the order of their invocations.
    pub fn operations(&self) -> &[Operation<I, O>] {
        &self.operations
    }

    /// The number of operations.
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// True if there are no operations.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// All operations with their positions in the sequence of events.
    pub(crate) fn spanned(&self) -> impl Iterator<Item = (&Operation<I, O>, Span)> {
        self.operations.iter().zip(self.spans.iter().copied())
    }
}

/// Orders the events by time. At the same time, invocations come before returns, so that no order is assumed that is
/// not known.
fn spans<I, O>(operations: &[Operation<I, O>]) -> Vec<Span> {
    let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * operations.len());
    for (index, operation) in operations.iter().enumerate() {
        events.push((operation.invoke, false, index));
        if let Some(time) = operation.returned() {
            events.push((time, true, index));
        }
    }
    events.sort_unstable();
    let mut spans = vec![Span { start: 0, end: None }; operations.len()];
    for (position, &(_, is_return, index)) in events.iter().enumerate() {
        if is_return {
            spans[index].end = Some(position);
        } else {
            spans[index].start = position;
        }
    }
    spans
}

/// Records events in the order in which they happen, and refuses impossible ones.
///
/// ```
/// use kontiki_lincheck::{History, HistoryError};
///
/// let mut history = History::<&str, u32>::builder();
/// history.invoke(1, 10, "read")?;
/// history.complete(1, 12, 0)?;
/// history.invoke(2, 12, "add one")?;
/// history.lose(2)?; // the answer never came
/// assert_eq!(history.complete(3, 13, 1), Err(HistoryError::ReturnWithoutInvoke { client: 3, time: 13 }));
/// assert_eq!(history.finish().len(), 2);
/// # Ok::<(), HistoryError>(())
/// ```
#[derive(Clone, Debug)]
pub struct HistoryBuilder<I, O> {
    /// `None` if the call certainly failed; then it is not part of the history.
    calls: Vec<Option<(Operation<I, O>, Span)>>,
    /// The open call of each client.
    open: BTreeMap<u64, usize>,
    events: usize,
    now: u64,
}

impl<I, O> HistoryBuilder<I, O> {
    /// A client invokes an operation.
    ///
    /// # Errors
    /// If the client has an open call, or if the time is before that of the last event.
    pub fn invoke(&mut self, client: u64, time: u64, input: I) -> Result<(), HistoryError> {
        if self.open.contains_key(&client) {
            return Err(HistoryError::Overlap { client, time });
        }
        let start = self.event(time)?;
        self.open.insert(client, self.calls.len());
        let operation = Operation { client, invoke: time, input, result: Return::Unknown };
        self.calls.push(Some((operation, Span { start, end: None })));
        Ok(())
    }

    /// A client receives a result.
    ///
    /// # Errors
    /// If the client has no open call, or if the time is before that of the last event.
    pub fn complete(&mut self, client: u64, time: u64, output: O) -> Result<(), HistoryError> {
        let &call = self.open.get(&client).ok_or(HistoryError::ReturnWithoutInvoke { client, time })?;
        let Some((operation, span)) = &mut self.calls[call] else { unreachable!("an open call is in the list") };
        if time < operation.invoke {
            return Err(HistoryError::ReturnBeforeInvoke { client, invoke: operation.invoke, returned: time });
        }
        if time < self.now {
            return Err(HistoryError::TimeWentBack { from: self.now, to: time });
        }
        operation.result = Return::Done { time, output };
        span.end = Some(self.events);
        self.event(time)?;
        self.open.remove(&client);
        Ok(())
    }

    /// A client stops waiting and will never learn the outcome. It may call again.
    ///
    /// # Errors
    /// If the client has no open call.
    pub fn lose(&mut self, client: u64) -> Result<(), HistoryError> {
        self.close(client).map(|_| ())
    }

    /// A client learns that its call had no effect and never will.
    ///
    /// # Errors
    /// If the client has no open call.
    pub fn fail(&mut self, client: u64) -> Result<(), HistoryError> {
        let call = self.close(client)?;
        self.calls[call] = None;
        Ok(())
    }

    /// Ends the history. Calls that are still open have an unknown outcome.
    pub fn finish(self) -> History<I, O> {
        let (operations, spans) = self.calls.into_iter().flatten().unzip();
        History { operations, spans }
    }

    fn close(&mut self, client: u64) -> Result<usize, HistoryError> {
        self.open.remove(&client).ok_or(HistoryError::ReturnWithoutInvoke { client, time: self.now })
    }

    fn event(&mut self, time: u64) -> Result<usize, HistoryError> {
        if time < self.now {
            return Err(HistoryError::TimeWentBack { from: self.now, to: time });
        }
        self.now = time;
        self.events += 1;
        Ok(self.events - 1)
    }
}

/// Why a list of events is not a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryError {
    /// A result for a client without an open call.
    ReturnWithoutInvoke {
        /// The client.
        client: u64,
        /// When the result came.
        time: u64,
    },
    /// A result that came before the invocation.
    ReturnBeforeInvoke {
        /// The client.
        client: u64,
        /// When it invoked the operation.
        invoke: u64,
        /// When it received the result.
        returned: u64,
    },
    /// A call of a client that was still waiting for a result.
    Overlap {
        /// The client.
        client: u64,
        /// When it called again.
        time: u64,
    },
    /// An event that is earlier than the one before it.
    TimeWentBack {
        /// The time of the event before it.
        from: u64,
        /// The time of the event.
        to: u64,
    },
}

impl fmt::Display for HistoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReturnWithoutInvoke { client, time } => {
                write!(f, "client {client} received a response at {time} without a pending call")
            }
            Self::ReturnBeforeInvoke { client, invoke, returned } => {
                write!(
                    f,
                    "client {client} invoked a call at {invoke}, but received the response earlier, at {returned}"
                )
            }
            Self::Overlap { client, time } => {
                write!(f, "client {client} invoked a call at {time} while another call was pending")
            }
            Self::TimeWentBack { from, to } => {
                write!(f, "time went backwards: an event at {to} follows an event at {from}")
            }
        }
    }
}

impl std::error::Error for HistoryError {}
