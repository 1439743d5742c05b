//! Transfers between accounts with every protocol, while requests are lost and delayed and ranges change.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use kontiki_shards::*;
use kontiki_world::Random;

use crate::model::{Fate, Model, all_options};

const ACCOUNTS: [&str; 5] = ["a", "b", "c", "d", "e"];

fn number(value: Option<Bytes>) -> i64 {
    value.map_or(0, |value| std::str::from_utf8(&value).unwrap().parse().unwrap())
}

/// Moves one unit, and leaves a receipt next to the account that paid.
pub async fn transfer(transaction: &mut Transaction, random: &mut Random, receipt: &str) -> Result<String, TxnError> {
    let [from, to] = [(); 2].map(|()| ACCOUNTS[random.below(5) as usize]);
    for (account, change) in [(from, -1), (to, 1)] {
        let balance = number(transaction.get_for_update(account).await?);
        transaction.put(account, (balance + change).to_string()).await?;
    }
    let receipt = format!("{from}/{receipt}");
    transaction.put(&receipt, to).await?;
    Ok(receipt)
}

/// Checks that the balances are exactly those that the receipts explain, and returns the receipts.
pub async fn audit(client: &Client) -> Result<Vec<Bytes>, TxnError> {
    let mut transaction = client.begin(TxnOptions { any_replica: true, ..TxnOptions::default() }).await?;
    let (mut unexplained, mut receipts) = ([0; 5], Vec::new());
    for (key, value) in transaction.scan(Span::default(), u32::MAX).await? {
        if key.len() == 1 {
            unexplained[usize::from(key[0] - b'a')] += number(Some(value));
        } else {
            unexplained[usize::from(key[0] - b'a')] += 1;
            unexplained[usize::from(value[0] - b'a')] -= 1;
            receipts.push(key);
        }
    }
    assert_eq!(unexplained, [0; 5]);
    Ok(receipts)
}

fn set_faults(model: &Model) {
    let mut outage = 0_u32;
    model.set_network(move |state, _| {
        match state.random.below(200) {
            0..4 => {
                let account = ACCOUNTS[state.random.below(5) as usize];
                state.split_or_merge(account);
            }
            4 => state.leader = StoreId(1 + state.random.below(3)),
            5..15 if !state.late.is_empty() => {
                let request = state.late.swap_remove(state.random.below(state.late.len() as u64) as usize);
                let _ = state.serve(request);
            }
            15 => outage = 60,
            _ => {}
        }
        outage = outage.saturating_sub(1);
        let faults = [Fate::Undelivered, Fate::ResponseLost, Fate::Delayed];
        faults.get(state.random.below(if outage > 0 { 3 } else { 40 }) as usize).copied().unwrap_or(Fate::Served)
    });
}

#[test]
fn every_transfer_happens_as_it_was_reported() {
    // Successes, failures, and undetermined commits.
    let mut counts = [0; 3];
    for seed in 0..40 {
        let model = Model::new(&[]);
        model.state().random = Random::new(seed);
        set_faults(&model);
        let client = || {
            let timeout = Duration::from_millis([100, 400][seed as usize % 2]);
            model.client().with_patience(timeout).with_lock_ttl(Duration::from_millis(20 + seed % 5 * 40))
        };
        let worker = async |(worker, options)| {
            let (client, mut random, mut results) = (client(), Random::new(seed * 8 + worker as u64), Vec::new());
            for round in 0..12 {
                model.time.sleep(random.below(600)).await;
                let Ok(mut transaction) = client.begin(options).await else { continue };
                match transfer(&mut transaction, &mut random, &format!("{worker}/{round}")).await {
                    Ok(receipt) => results.push((receipt, transaction.commit().await)),
                    Err(_) => drop(transaction.rollback().await),
                }
            }
            results
        };
        let auditor = async {
            let client = client();
            for round in 0..30 {
                model.time.sleep(150).await;
                let _ = audit(&client).await;
                if let Ok(locks) = client.locks(Span::default(), 2).await {
                    let _ = client.resolve(&locks, round % 3 == 0).await;
                }
            }
        };
        let (results, ()) = model.time.run(join(join_all(all_options().enumerate().map(worker)), auditor));
        model.heal();
        model.time.run(async {
            let client = model.client();
            let receipts = audit(&client).await.unwrap();
            for (receipt, result) in results.into_iter().flatten() {
                let exists = receipts.contains(&receipt.clone().into());
                match result {
                    Ok(commit) => {
                        let at = |at| client.begin(TxnOptions { at: Some(at), ..TxnOptions::default() });
                        let before = at(kontiki_txn::Timestamp(commit.0 - 1)).await.unwrap().get(&receipt).await;
                        let after = at(commit).await.unwrap().get(&receipt).await;
                        assert!(exists && before == Ok(None) && after.unwrap().is_some(), "seed {seed}: {receipt}");
                        counts[0] += 1;
                    }
                    Err(error) if error.is_undetermined() => counts[2] += 1,
                    Err(error) => {
                        assert!(!exists, "seed {seed}: {receipt} exists after {error}");
                        counts[1] += 1;
                    }
                }
            }
            client.collect_garbage(client.timestamp().await.unwrap()).await.unwrap();
            assert_eq!((audit(&client).await.unwrap(), model.state().locks()), (receipts, 0), "seed {seed}");
        });
    }
    assert!(counts.iter().all(|count| *count >= 10), "{counts:?}");
}
