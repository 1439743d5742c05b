//! `restore`: fills an empty cluster from a file.

use futures_util::{StreamExt as _, stream};
use kontiki_cli::Failure;
use kontiki_shards_recovery::restore::RestoreError;
use kontiki_shards_recovery::restore::cluster::{Overrides, Permissions, Restore};
use kontiki_tikv::operator::keys;

use super::checked::{Checked, describe, name, refusal};
use super::file::Fault;
use crate::ranges::answer::{Answer, time};
use crate::ranges::cluster::{Cluster, printable};

/// A file that was intact when the restore began.
#[derive(Debug, thiserror::Error)]
enum SourceError {
    #[error("{0} {1}")]
    Unreadable(String, Fault),
    #[error("{0} was modified during the restore")]
    Changed(String),
}

pub async fn restore(cluster: &Cluster, backup: Checked, allows_open_access: bool) -> Result<Answer, Failure> {
    let head = &backup.head;
    let mark = format!("cluster {} at {}, checksum {:08x}", head.cluster, time(head.timestamp), backup.checksum);
    let mut reader = backup.reader().map_err(|fault| refusal(&backup.path, &fault))?;
    let target = cluster.as_target(Overrides { allows_open_access, ..Overrides::default() });
    let work = async {
        let restore = Restore::begin(&target, head, &mark).await?;
        let pages = stream::iter(std::iter::from_fn(|| reader.rows().transpose()));
        let pages = pages.map(|page| page.map_err(|fault| SourceError::Unreadable(name(&backup.path), fault)));
        restore.write(pages, backup.totals.bytes).await?;
        if reader.checksum() != backup.checksum {
            return Err(RestoreError::SourceFailed(Box::new(SourceError::Changed(name(&backup.path)))));
        }
        restore.finish().await
    };
    let permissions = work.await.map_err(|error| cluster.not_restored(error))?;
    let sentence = format!("Restored {}.{}", name(&backup.path), remark_on(&permissions));
    Ok(describe(&sentence, &backup.path, head, backup.totals))
}

/// What the user should know about the permissions of a restored cluster. It continues a sentence.
pub fn remark_on(permissions: &Permissions) -> String {
    match permissions {
        Permissions::None => String::new(),
        Permissions::Restored { added: None } => " The backup's permissions are in effect.".to_owned(),
        Permissions::Restored { added: Some(name) } => {
            format!(
                " The backup's permissions are in effect. Your certificate {} was also given permission to administer \
                 the cluster.",
                keys::quote(name.as_bytes())
            )
        }
        Permissions::Refused(reason) => {
            format!(
                "\nWARNING: The backup's permissions were NOT restored, so every client has full access: {}.",
                printable(reason)
            )
        }
    }
}
