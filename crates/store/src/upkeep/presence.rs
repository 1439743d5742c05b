//! Notices a data directory that was deleted or unmounted while the member runs. Its open files go on working, so nothing
//! else would show it before the next start finds no data.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::data_dir::Places;
use crate::status::FILES_GONE;
use crate::store::Store;

const LOOKS_EVERY: Duration = Duration::from_secs(2);

/// Runs for as long as the store does.
pub(crate) async fn watch_files(store: Store, places: Places) {
    let parts = &*store.0;
    loop {
        parts.sleep(LOOKS_EVERY).await;
        let (disk, places, (sender, looked)) = (parts.surroundings.disk.clone(), places.clone(), oneshot::channel());
        // A disk may hang, so this has a thread of its own. Other errors are reported by those who write.
        (parts.surroundings.aside)(Box::new(move || {
            let is_gone = [&places.identity, &places.log].iter().any(|path| matches!(disk.exists(path), Ok(false)));
            let _ = sender.send(is_gone); // the store may have stopped
        }));
        let Ok(is_gone) = looked.await else { return };
        let was_gone = parts.link.files_gone.swap(is_gone, Relaxed);
        if is_gone && !was_gone {
            tracing::error!(dir = %parts.data_dir.display(), "{FILES_GONE}");
        }
    }
}
