//! `--enable-auth`: makes the administrators the first users of the default tenant, and enables authentication.
//!
//! The flag requires strict identity mode, so only these administrators reach the default tenant in the meantime.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_kv::{AuthCommand, Command, OperationError, Proposer, ROOT};
use kontiki_store::{Store, StoreError};

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Returns once authentication is enabled, or the cluster has refused that. Several members may do this at once.
pub async fn enable_auth(store: &Store, administrators: &BTreeSet<String>) {
    // A client without a user can change nothing once authentication is on, so a slow member cannot undo later changes.
    let store = store.acting_for(Proposer::Anonymous);
    while !store.auth_enabled() {
        match propose_all(&store, administrators).await {
            Ok(()) => return tracing::info!("enabled authentication, as requested by --enable-auth"),
            Err(StoreError::Operation(OperationError::UserEmpty) | StoreError::Stopped) => return,
            Err(StoreError::Operation(error)) => {
                return tracing::warn!(
                    %error,
                    "--enable-auth cannot enable authentication. Only the certificates in --admin-cert-cn can use the \
                     default tenant"
                );
            }
            Err(error) => {
                tracing::debug!(%error, "cannot enable authentication; retrying");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

async fn propose_all(store: &Store, administrators: &BTreeSet<String>) -> Result<(), StoreError> {
    // Authentication cannot be enabled without the user root.
    let names: BTreeSet<&str> = administrators.iter().map(String::as_str).chain([ROOT]).collect();
    for name in names {
        match store.propose(Command::Auth(AuthCommand::UserAdd { name: name.to_owned(), password: None })).await {
            Ok(_) | Err(StoreError::Operation(OperationError::UserAlreadyExists)) => {}
            Err(error) => return Err(error),
        }
        let grant = AuthCommand::UserGrantRole { user: name.to_owned(), role: ROOT.to_owned() };
        store.propose(Command::Auth(grant)).await?;
    }
    store.propose(Command::Auth(AuthCommand::Enable)).await.map(drop)
}
