//! A bank whose total never changes. Every transfer also writes a receipt, so the balances can be computed again from the
//! receipts: a transaction that is only partly there is noticed.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_shards::{Client, Span, Transaction, TxnError, TxnOptions};
use kontiki_world::Random;

use super::outcome::{Outcome, Tally, Written, compare, read_all};

pub const ACCOUNTS: u64 = 100;
/// The first balance of each account. Balances may become negative.
const DEPOSIT: i64 = 1_000;
const TRANSFER_PAUSE: Duration = Duration::from_millis(10);
const AUDIT_PAUSE: Duration = Duration::from_millis(200);

/// An amount that goes from one account to another.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    from: u64,
    to: u64,
    amount: i64,
}

/// A transfer and its receipt.
pub type Receipt = (Transfer, Written);

/// The key of an account.
pub fn account(number: u64) -> String {
    format!("account/{number:03}")
}

fn accounts() -> Span {
    Span::new("account/", "account0")
}

fn balance(value: &[u8]) -> Option<i64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// Creates the accounts.
pub async fn open(client: &Client) -> Result<(), String> {
    let opening = async {
        let mut transaction = client.begin(TxnOptions::default()).await?;
        for number in 0..ACCOUNTS {
            transaction.put(account(number), DEPOSIT.to_string()).await?;
        }
        transaction.commit().await
    };
    opening.await.map(drop).map_err(|error| format!("cannot create the accounts: {error}"))
}

/// Makes transfers until the time is over, with every kind of transaction.
pub async fn transfer(client: Client, teller: u64, mut random: Random, until: Instant) -> Result<Vec<Receipt>, String> {
    let mut receipts = Vec::new();
    while Instant::now() < until {
        let from = random.below(ACCOUNTS);
        let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
        let transfer = Transfer { from, to, amount: 1 + random.below(100) as i64 };
        let key = Bytes::from(format!("receipt/{teller}/{:08}", receipts.len()));
        let value = Bytes::from(format!("{from} {to} {}", transfer.amount));
        let [pessimistic, one_phase, async_commit, any_replica] = [2, 2, 2, 4].map(|odds| random.one_in(odds));
        let options = TxnOptions { pessimistic, one_phase, async_commit, any_replica, at: None };
        let paying = async {
            let mut transaction = client.begin(options).await?;
            match prepare(&mut transaction, transfer, pessimistic, (&key, &value)).await {
                Ok(true) => transaction.commit().await.map(|_| true),
                other => {
                    let _ = transaction.rollback().await; // others remove the locks that remain
                    other
                }
            }
        };
        let outcome = match paying.await {
            Ok(true) => Outcome::Acknowledged,
            Ok(false) => return Err(format!("account {from} or {to} had no balance during a transfer")),
            Err(error) if error.is_undetermined() => Outcome::Unknown,
            Err(_) => Outcome::Refused,
        };
        receipts.push((transfer, Written { key, value, outcome }));
        tokio::time::sleep(TRANSFER_PAUSE).await;
    }
    Ok(receipts)
}

/// Changes both accounts and writes the receipt. False if an account has no balance.
async fn prepare(
    transaction: &mut Transaction,
    Transfer { from, to, amount }: Transfer,
    locks: bool,
    (key, value): (&Bytes, &Bytes),
) -> Result<bool, TxnError> {
    for (account, change) in [(account(from), -amount), (account(to), amount)] {
        let found = if locks { transaction.get_for_update(&account).await? } else { transaction.get(&account).await? };
        let Some(before) = found.as_deref().and_then(balance) else { return Ok(false) };
        transaction.put(&account, (before + change).to_string()).await?;
    }
    transaction.put(key, value).await.map(|()| true)
}

/// Adds up all accounts again and again until the time is over. Returns how often that was possible.
pub async fn audit(client: Client, until: Instant) -> Result<u64, String> {
    let mut audits = 0;
    while Instant::now() < until {
        let reading = async {
            let mut transaction =
                client.begin(TxnOptions { any_replica: audits % 2 == 1, ..Default::default() }).await?;
            transaction.scan(accounts(), ACCOUNTS as u32 + 1).await
        };
        if let Ok(pairs) = reading.await {
            check_total(&pairs.iter().filter_map(|(_, value)| balance(value)).collect::<Vec<_>>())?;
            audits += 1;
        }
        tokio::time::sleep(AUDIT_PAUSE).await;
    }
    Ok(audits)
}

fn check_total(balances: &[i64]) -> Result<(), String> {
    let (count, total, expected) = (balances.len() as u64, balances.iter().sum::<i64>(), ACCOUNTS as i64 * DEPOSIT);
    if (count, total) != (ACCOUNTS, expected) {
        return Err(format!(
            "the total balance is {total} across {count} accounts; expected {expected} across {ACCOUNTS} accounts"
        ));
    }
    Ok(())
}

/// Checks in one snapshot that the right receipts are there, and that every balance follows from them.
pub async fn check(client: &Client, receipts: &[Vec<Receipt>]) -> Result<Tally, String> {
    let transaction = client.begin(TxnOptions::default()).await;
    let mut transaction = transaction.map_err(|error| format!("cannot begin a transaction: {error}"))?;
    let balances = read_all(accounts(), async |span, limit| transaction.scan(span, limit).await).await?;
    let all = Span::new("receipt/", "receipt0");
    let found = read_all(all, async |span, limit| transaction.scan(span, limit).await).await?;
    let made = receipts.iter().flatten().filter(|(_, written)| found.contains_key(&written.key));
    let made: Vec<Transfer> = made.map(|(transfer, _)| *transfer).collect();
    let tally = compare(receipts.iter().flatten().map(|(_, written)| written.clone()), found)?;
    check_balances(&balances.values().filter_map(|value| balance(value)).collect::<Vec<_>>(), &made)?;
    Ok(tally)
}

fn check_balances(balances: &[i64], transfers: &[Transfer]) -> Result<(), String> {
    check_total(balances)?;
    let mut expected = [DEPOSIT; ACCOUNTS as usize];
    for Transfer { from, to, amount } in transfers {
        expected[*from as usize] -= amount;
        expected[*to as usize] += amount;
    }
    match (0..expected.len()).find(|account| balances[*account] != expected[*account]) {
        Some(account) => Err(format!(
            "account {account} has a balance of {}, but its recorded transfers imply {}",
            balances[account], expected[account]
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_that_is_only_partly_there_is_noticed() {
        let (mut balances, made) = (vec![DEPOSIT; ACCOUNTS as usize], [Transfer { from: 1, to: 2, amount: 5 }]);
        assert!(check_balances(&balances, &made).unwrap_err().contains("account 1 has a balance of 1000"));
        balances[1] -= 5;
        assert!(check_balances(&balances, &made).unwrap_err().contains("the total balance is 99995"));
        balances[2] += 5;
        assert_eq!(check_balances(&balances, &made), Ok(()));
        assert!(check_balances(&balances, &[]).is_err() && check_balances(&balances[1..], &made).is_err());
    }
}
