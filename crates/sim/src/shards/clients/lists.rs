//! Clients whose transactions read lists and append to them. A few lists are in use at a time, until they are full.

use bytes::Bytes;
use kontiki_shards::{Operation, Request, Response, Span, Target, Transaction, TxnError, TxnOptions};
use kontiki_txn::{Read, Reply, Timestamp, View};

use super::worker::Worker;
use crate::shards::checks::isolation::{Fate, Lists, Record};
use crate::shards::site::Site;

/// Number of lists that are in use at a time.
pub const IN_USE: u64 = 6;
/// When the first of them has this many elements, a new list takes its place.
const FULL: usize = 12;
/// Each element takes this many bytes, so that the values are short at first and long later.
const WIDTH: usize = 32;
/// No run has this many lists.
const LISTS_MAX: u64 = 9_999;

/// The name of a list.
pub fn key(list: u64) -> Bytes {
    format!("l{list:04}").into()
}

/// The name of a list in the form of the bounds of ranges.
pub fn bound(list: u64) -> Bytes {
    kontiki_txn::key::encode(&key(list)).into()
}

fn encode(elements: &[u64]) -> String {
    elements.iter().map(|element| format!("{element:<WIDTH$}")).collect()
}

/// What is not a number becomes an element that nobody has appended.
fn decode(value: Option<Bytes>) -> Vec<u64> {
    let text = String::from_utf8_lossy(value.as_deref().unwrap_or_default());
    text.split_whitespace().map(|word| word.parse().unwrap_or(u64::MAX)).collect()
}

/// Works until clients must rest.
pub async fn work(mut worker: Worker) {
    while worker.goes_on().await {
        let writes = !worker.random.one_in(3);
        let options = if writes { worker.draw_options() } else { worker.draw_reader() };
        if let Some(mut transaction) = worker.begin(options).await {
            let mut record = Record::new(transaction.start());
            if writes {
                let lists = draw_lists(&mut worker, 4);
                let work = change(&mut worker, &mut transaction, lists, options.pessimistic, &mut record).await;
                record.fate = worker.end(transaction, work).await;
            } else if let Err(error) = look(&mut worker, &mut transaction, &mut record).await {
                worker.failed(record.start, &error);
            }
            add(&worker, record);
        }
        worker.unpin();
    }
}

/// Appends to one list. Returns the timestamp of the commit, if it was acknowledged.
pub(super) async fn append(worker: &mut Worker, list: u64) -> Option<Timestamp> {
    let options = TxnOptions { pessimistic: false, ..worker.draw_options() };
    let mut fate = Fate::Aborted;
    if let Some(mut transaction) = worker.begin(options).await {
        let mut record = Record::new(transaction.start());
        let work = change(worker, &mut transaction, vec![list], false, &mut record).await;
        fate = worker.end(transaction, work).await;
        add(worker, Record { fate, ..record });
    }
    worker.unpin();
    if let Fate::Committed(commit) = fate { Some(commit) } else { None }
}

/// Reads a list at one replica. Whatever the replica answers becomes part of the history.
pub(super) async fn read_at(worker: &Worker, target: Target, list: u64, at: Timestamp) {
    let Some(store) = target.store else { return };
    let read = Read::Get { keys: vec![key(list)], view: View { at, ..View::default() } };
    let response = worker.client.call_store(store, Request::Range(target, Operation::Read(read))).await;
    let Ok(Response::Txn(Reply::Pairs(mut pairs))) = response else { return };
    let Ok(found) = pairs.pop().map(|pair| pair.found).transpose() else { return };
    let elements = decode(found.map(|(value, _)| value));
    add(worker, Record { reads: Lists::from([(list, elements)]), ..Record::new(at) });
}

fn add(worker: &Worker, record: Record) {
    let mut state = worker.site.state();
    worker.say(format_args!("T{} is {record:?}", state.lists.len()));
    if record.reads.get(&state.first_list).is_some_and(|elements| elements.len() >= FULL) {
        state.first_list += 1;
    }
    state.lists.push(record);
}

/// The lists that are in use, and whose keys are in a span of bounds.
pub fn in_use(site: &Site, span: &Span) -> Vec<u64> {
    let first = site.state().first_list;
    (first..first + IN_USE).filter(|list| span.contains(&bound(*list))).collect()
}

/// Some different lists that are in use, in any order.
fn draw_lists(worker: &mut Worker, most: u64) -> Vec<u64> {
    let first = worker.site.state().first_list;
    let mut all: Vec<u64> = (first..first + IN_USE).collect();
    let count = 1 + worker.random.below(most);
    (0..count).map(|_| all.swap_remove(worker.random.below(all.len() as u64) as usize)).collect()
}

async fn change(
    worker: &mut Worker,
    transaction: &mut Transaction,
    lists: Vec<u64>,
    locks: bool,
    record: &mut Record,
) -> Result<(), TxnError> {
    for (place, list) in lists.into_iter().enumerate() {
        let appends = place == 0 || !worker.random.one_in(3);
        let (value, reads) = if appends && locks {
            (transaction.get_for_update(key(list)).await?, &mut record.locked)
        } else {
            (transaction.get(key(list)).await?, &mut record.reads)
        };
        let mut elements = decode(value);
        reads.insert(list, elements.clone());
        for _ in 0..if appends { 1 + u64::from(worker.random.one_in(8)) } else { 0 } {
            let element = worker.site.serial();
            elements.push(element);
            record.appends.entry(list).or_default().push(element);
            transaction.put(key(list), encode(&elements)).await?;
        }
        if worker.random.one_in(8) {
            worker.pause(worker.site.habits.pause).await;
        }
    }
    Ok(())
}

async fn look(worker: &mut Worker, transaction: &mut Transaction, record: &mut Record) -> Result<(), TxnError> {
    if worker.random.one_in(2) {
        let first = worker.site.state().first_list;
        record.reads = scan(transaction, first.saturating_sub(2), first + IN_USE).await?;
        return Ok(());
    }
    for list in draw_lists(worker, IN_USE) {
        record.reads.insert(list, decode(transaction.get(key(list)).await?));
    }
    Ok(())
}

/// The lists from `first` up to `end`, also those that are empty.
async fn scan(transaction: &mut Transaction, first: u64, end: u64) -> Result<Lists, TxnError> {
    let mut lists: Lists = (first..end).map(|list| (list, Vec::new())).collect();
    for (found, value) in transaction.scan(Span::new(key(first), key(end)), LISTS_MAX as u32).await? {
        // A key that was not asked for becomes a list to which nobody has appended.
        let list = (first..end).find(|list| key(*list) == found).unwrap_or(LISTS_MAX);
        lists.entry(list).or_default().extend(decode(Some(value)));
    }
    Ok(lists)
}

/// Reads all lists that were ever used. `None` if that has failed.
pub async fn read_all(worker: &Worker) -> Option<Lists> {
    let mut transaction = worker.begin(TxnOptions::default()).await?;
    let (start, end) = (transaction.start(), worker.site.state().first_list + IN_USE);
    let lists = scan(&mut transaction, 0, end).await.inspect_err(|error| worker.failed(start, error)).ok()?;
    add(worker, Record { reads: lists.clone(), ..Record::new(start) });
    Some(lists)
}
