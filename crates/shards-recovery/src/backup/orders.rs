//! Gives a store an order about backups, and waits for its outcome.

use std::time::Duration;

use kontiki_backups::Host;
use kontiki_shards::backup::{Order, Outcome};
use kontiki_shards::{Client, Error, ExtendedRequest, ExtendedResponse, StoreId};

use crate::error::BackupError;

/// A store that does not answer is asked again for this long.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// `progress` receives the number of ranges that are saved so far.
pub async fn give(
    host: &Host,
    client: &Client,
    store: StoreId,
    order: &Order,
    progress: &dyn Fn(u64),
) -> Result<Outcome, BackupError> {
    let request = ExtendedRequest::Backup(order.encode());
    let mut heard = host.now();
    loop {
        match client.call_extended(store, request.clone()).await {
            Ok(ExtendedResponse::Bytes(bytes)) => match Outcome::decode(&bytes) {
                Ok(Outcome::Working(done, _)) => {
                    heard = host.now();
                    progress(done);
                }
                Ok(Outcome::Failed(problem)) => return Err(BackupError::AtStore { store, problem }),
                Ok(outcome) => return Ok(outcome),
                Err(_) => return Err(BackupError::UnexpectedResponse),
            },
            Ok(_) => return Err(BackupError::UnexpectedResponse),
            Err(Error::Busy | Error::Unavailable(_) | Error::Unknown(_)) if host.now() < heard + STORE_TIMEOUT => {
                host.pause(STORE_TIMEOUT / 50).await;
            }
            Err(error @ Error::Invalid(_)) => return Err(error.into()),
            Err(cause) => return Err(BackupError::StoreLost { store, cause }),
        }
    }
}
