//! Clients that move money between accounts, and others that check that the total never changes.
//!
//! An account may be overdrawn. All begin empty, and one that is empty again is deleted, so the total is zero.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_shards::{Span, Transaction, TxnError, TxnOptions};

use super::worker::{Worker, number_in, value_of};

/// Number of accounts.
pub const ACCOUNTS: u64 = 8;

/// The name of an account. It is longer than one group of an encoded key.
pub fn key(account: u64) -> Bytes {
    format!("account-{account}").into()
}

/// Works until clients must rest.
pub async fn work(mut worker: Worker) {
    while worker.goes_on().await {
        if worker.random.one_in(3) {
            let (options, scans) = (worker.draw_reader(), worker.random.one_in(2));
            audit(&worker, options, scans).await;
        } else {
            let options = worker.draw_options();
            if let Some(mut transaction) = worker.begin(options).await {
                let work = transfer(&mut worker, &mut transaction, options.pessimistic).await;
                worker.end(transaction, work).await;
            }
        }
        worker.unpin();
    }
}

fn balance(worker: &Worker, value: Option<Bytes>) -> i64 {
    let Some(value) = value else { return 0 };
    number_in(&value).unwrap_or_else(|| {
        worker.site.fail("the total of the bank", format!("nobody has written the balance {value:?}"));
        0
    })
}

async fn transfer(worker: &mut Worker, transaction: &mut Transaction, locks: bool) -> Result<(), TxnError> {
    let from = worker.random.below(ACCOUNTS);
    let to = (from + 1 + worker.random.below(ACCOUNTS - 1)) % ACCOUNTS;
    let amount = 1 + worker.random.below(2).cast_signed();
    for (account, change) in [(key(from), -amount), (key(to), amount)] {
        let old = if locks { transaction.get_for_update(&account).await? } else { transaction.get(&account).await? };
        match balance(worker, old) + change {
            0 => transaction.delete(&account).await?,
            new => transaction.put(&account, value_of(new)).await?,
        }
        // Others get the time to lock the same accounts in the other order.
        if locks && worker.random.one_in(3) {
            worker.pause(worker.site.habits.pause).await;
        }
    }
    Ok(())
}

/// The sum of the accounts among all transactional keys.
pub fn total(worker: &Worker, values: &BTreeMap<Bytes, Bytes>) -> i64 {
    (0..ACCOUNTS).map(|account| balance(worker, values.get(&key(account)).cloned())).sum()
}

/// Checks the total in one snapshot. False if it could not be read.
pub async fn audit(worker: &Worker, options: TxnOptions, scans: bool) -> bool {
    let Some(mut transaction) = worker.begin(options).await else { return false };
    let start = transaction.start();
    let Ok(accounts) = read_all(&mut transaction, scans).await.inspect_err(|error| worker.failed(start, error)) else {
        return false;
    };
    let balances: Vec<_> = accounts.into_iter().map(|(key, value)| (key, balance(worker, Some(value)))).collect();
    worker.say(format_args!("finds {balances:?} at {start}"));
    if options.at.is_some() {
        worker.site.reach("shards: read of the past");
    }
    if balances.iter().map(|(_, balance)| balance).sum::<i64>() != 0 && !worker.site.state().may_be_torn {
        let what = format!("the snapshot at {start} ({options:?}) has {balances:?}, whose sum should be zero");
        worker.site.fail("the total of the bank", what);
    }
    true
}

async fn read_all(transaction: &mut Transaction, scans: bool) -> Result<Vec<(Bytes, Bytes)>, TxnError> {
    if scans {
        let mut found = transaction.scan(Span::new(key(0), key(ACCOUNTS)), 2 * ACCOUNTS as u32).await?;
        // Other clients keep their keys below the names of accounts, so that every range has some.
        found.retain(|(key, _)| !key.contains(&b'/'));
        return Ok(found);
    }
    let mut accounts = Vec::new();
    for account in (0..ACCOUNTS).map(key) {
        accounts.extend(transaction.get(&account).await?.map(|value| (account, value)));
    }
    Ok(accounts)
}
