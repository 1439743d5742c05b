//! Long or uncached reads, which run on background threads.

use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::{Failure, RangePages};
use kontiki_store::StoreError;
use kontiki_store::tenants::Breadth;
use tonic::Status;

use super::Server;
use super::memory::Reservation;
use crate::errors;
use crate::share::{Lane, current_lane};

/// A scan reads up to this far beyond the piece that it returns.
const SCANNED_AHEAD_BYTES: usize = 64 << 10;

impl Server {
    /// Runs a short read, on another thread if it is likely to wait for the disk.
    pub(crate) fn short_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Status>> {
        self.turns.cold_reads.run(read, || self.cpu_account())
    }

    /// Fills the caches with the next `bytes` of a list, if it is likely to wait for the disk.
    pub(crate) async fn prefetch(&self, pages: &mut RangePages, bytes: usize) {
        let reads = &self.turns.cold_reads;
        if reads.are_lists_cold()
            && let Some(prefetch) = reads.run_in_own_task(|| pages.prefetch(bytes + SCANNED_AHEAD_BYTES))
        {
            let prefetch = Arc::new(prefetch);
            Box::pin(reads.prefetch(prefetch.values(), move || prefetch.run(), self.cpu_account())).await;
        }
    }

    /// Returns a function that charges the current call's tenant for the CPU time of another thread.
    fn cpu_account(&self) -> impl Fn(Duration) + Clone + Send + use<> {
        let account = self.tenant.as_ref().map(|scope| (scope.share.clone(), current_lane()));
        move |time| {
            if let Some((share, lane)) = &account {
                share.spend_processor(*lane, time);
            }
        }
    }

    /// Runs a long read on a thread that serves no requests.
    pub(crate) async fn apart<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Status> {
        self.apart_with(Breadth::Wide, &mut Reservation::default(), read).await
    }

    /// The same for a read whose result needs a reservation. That is taken when the read may begin.
    pub(crate) async fn apart_with<T: Send + 'static>(
        &self,
        breadth: Breadth,
        reservation: &mut Reservation,
        read: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Status> {
        let lane = Lane::of(breadth);
        let scope = self.tenant.clone();
        let turn = match &scope {
            Some(scope) => scope.share.background_turn(breadth).await,
            None => None,
        };
        reservation.take(self).await?;
        let read = move || {
            let Some(scope) = scope else { return read() };
            let _turn = turn; // lasts until the read ends, even if the client does not wait for it
            let result = scope.share.run_long(lane, read);
            // Dormancy would cancel the debt.
            scope.tenant.keep_open_for(scope.share.debt(lane));
            result
        };
        match tokio::task::spawn_blocking(read).await {
            Ok(result) => result.map_err(|failure| self.read_failed(failure)),
            Err(_) => Err(errors::store(StoreError::Stopped)),
        }
    }
}
