//! What requests must know about the disks of their range: whether compaction keeps up, and where the rows are whole.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_code_size::CollectTree;

use crate::api::{Error, StoreId, Warning};
use crate::command::Command;
use crate::question::{Answer, Health, Question, Ranges};
use crate::record::Record;
use crate::serve::budget::Budgeted;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// Bytes in a second that a store accepts at half of the highest pressure. Below that the rate grows without limit.
const SLOWED_BYTES_PER_SECOND: u64 = 16 << 20;
/// Writers never stop altogether.
const PRESSURE_MAX: u8 = 95;

impl Core {
    /// Tells placement about this store's disk, and returns what it has heard about the others'. Empty without an answer.
    pub async fn exchange_health(&self) -> BTreeMap<StoreId, Health> {
        let damaged = self.damaged.lock().clone();
        let replicas = self.ranges().into_iter().chain([self.placement.clone()]);
        let empty = replicas.filter(|it| damaged.get(&it.id) == Some(&true) || it.state().record.is_none());
        let health = Health {
            space: self.storage.space().map(|space| (space.available, space.capacity)),
            is_full: self.storage.is_full(),
            pressure: self.storage.pressure(),
            damaged: Ranges::of(damaged.keys().copied()),
            empty: Ranges::of(empty.map(|replica| replica.id)),
        };
        let answer = self.ask(&self.placement, &Question::Health(self.id(), health), self.deadline()).await;
        let healths = if let Some(Answer::Healths(healths)) = answer { healths } else { Vec::new() };
        let healths: BTreeMap<StoreId, Health> = healths.into_iter().collect_map();
        self.healths.lock().clone_from(&healths);
        healths
    }

    pub fn full_disk_warning(&self) -> Option<Warning> {
        let are_files_gone = self.are_files_gone.get().is_some_and(|are_gone| are_gone());
        (self.storage.is_full() && !are_files_gone).then(|| Warning::DiskFull { store: self.id() })
    }

    /// Reads what applying a command will read, because an entry that needs a damaged row costs every such replica its state.
    /// So at least this one keeps it. The engine then also finds the rows in the cache.
    pub(super) async fn check_readable(&self, context: &RequestContext, command: &Command) -> Result<(), Error> {
        let (rows, is_alone) = self.rows(context, |record| record.configuration.members().len() == 1)?;
        let read = move |Budgeted { rows, .. }: &Budgeted, command: &Command| match command {
            Command::Swap { row, .. } => rows.row(row.column, &row.key).map(drop),
            Command::Clear(columns, span) if !is_alone => {
                columns.iter().try_for_each(|column| rows.rows(*column, span, false).next().transpose().map(drop))
            }
            _ => Ok(()),
        };
        self.read_rows(Budgeted::new(rows), context.deadline, command, read).await
    }

    /// Sends the client elsewhere if its request has failed on damaged rows of which there is a copy.
    pub(super) fn redirect(&self, context: &RequestContext, error: Error) -> Error {
        let (range, record) = (context.replica.id, context.replica.state().record.clone());
        let damage = self.storage.damage();
        // Just after its start, a store knows of nobody who is up.
        let is_early = self.heard.lock().1.is_empty();
        let has_copy = |record: &Record| {
            is_early && !record.other_voters(self.id()).is_empty() || !self.copies(range, record).promising().is_empty()
        };
        if record.is_none_or(|record| record.is_damaged(&damage) && has_copy(&record)) {
            return Error::NotLeader { range, leader: None };
        }
        error
    }

    /// How far compaction is behind on the slowest store of a range.
    pub(super) fn pressure(&self, context: &RequestContext) -> u8 {
        let own = self.storage.pressure();
        let is_pressed =
            |(store, health): (&StoreId, &Health)| (health.pressure > own).then_some((*store, health.pressure));
        let pressed: Vec<(StoreId, u8)> = self.healths.lock().iter().filter_map(is_pressed).collect();
        let is_member = |store: StoreId| {
            let members = context.replica.state().record.as_ref().map(|record| record.other_voters(self.id()));
            members.is_some_and(|members| members.contains(&store)) && self.is_up(store)
        };
        pressed.into_iter().filter(|(store, _)| is_member(*store)).map(|(_, pressure)| pressure).max().unwrap_or(own)
    }

    /// Lets a write wait for its turn. The rate falls smoothly as the pressure rises, so that it settles where compaction keeps up.
    pub(super) async fn slow_down(&self, context: &RequestContext, pressure: u8, bytes: usize) -> Result<(), Error> {
        let pressure = f64::from(pressure.min(PRESSURE_MAX));
        let cost =
            Duration::from_secs_f64(bytes as f64 / SLOWED_BYTES_PER_SECOND as f64 * pressure / (100.0 - pressure));
        let turn = {
            let mut next = self.next_write.lock();
            let turn = self.now().max(*next);
            // Half of the time is left for the write itself.
            if turn + self.settings.request_timeout / 2 > context.deadline {
                return Err(Error::Busy);
            }
            *next = turn + cost;
            turn
        };
        self.counts.slowed.fetch_add(1, Relaxed);
        self.clock.sleep_until(turn).await;
        Ok(())
    }
}
