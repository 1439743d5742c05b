//! Sends renewals of leases to the leader, many in one request.

use std::future::Future;
use std::sync::Arc;

use crate::calls::Call;
use crate::leases::{LeaseAnswer, Renewal};
use crate::store::Store;

/// Sends one batch after the other, for as long as the store exists.
pub fn carry(store: &Store) -> impl Future<Output = ()> + Send + 'static {
    let (link, parts) = (store.0.link.clone(), Arc::downgrade(&store.0));
    async move {
        loop {
            let batch = link.renewals.take().await;
            let Some(parts) = parts.upgrade() else { return };
            answer(&Store::of(parts), batch).await;
        }
    }
}

async fn answer(store: &Store, mut batch: Vec<Renewal>) {
    let answers =
        store.ask_leader(&mut batch, question, |batch, bytes| LeaseAnswer::decode_all(bytes, batch.len())).await;
    match answers {
        Ok(answers) => {
            for ((_, waiter), answer) in batch.into_iter().zip(answers) {
                let _ = waiter.send(Ok(answer)); // the client may have gone
            }
        }
        Err(error) => {
            for (_, waiter) in batch {
                let _ = waiter.send(Err(error.clone()));
            }
        }
    }
}

/// The request for those renewals whose clients still wait. The others are dropped.
fn question(batch: &mut Vec<Renewal>) -> Option<Call> {
    batch.retain(|(_, waiter)| !waiter.is_closed());
    let ids: Vec<i64> = batch.iter().map(|(id, _)| *id).collect();
    (!ids.is_empty()).then_some(Call::KeepAlive(ids))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leases::Renewals;

    #[test]
    fn nobody_renews_for_who_has_left() {
        let renewals = Renewals::default();
        let (stays, leaves) = (renewals.add(1), renewals.add(2));
        let mut batch = renewals.take_now();
        assert_eq!(question(&mut batch), Some(Call::KeepAlive(vec![1, 2])));
        drop(leaves);
        assert_eq!(question(&mut batch), Some(Call::KeepAlive(vec![1])));
        drop(stays);
        assert_eq!(question(&mut batch), None);
    }
}
