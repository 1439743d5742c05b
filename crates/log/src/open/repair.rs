//! Repairing the files of a log after they were read, and making sure that all data that was read is durable.

use std::path::Path;
use std::sync::Arc;

use kontiki_world::{Disk, File, OpenMode};

use crate::error::{LogError, io};
use crate::finding::Finding;
use crate::format::names::FileKind;
use crate::format::{Part, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::log::Log;
use crate::open::plan::{LedgerPlan, Plan};
use crate::open::scan::{Found, Listing};
use crate::segments::files::{SegmentNames, remove_both, remove_if_exists};

impl Log {
    /// Carries out the repairs, and makes everything durable that was read.
    ///
    /// The data that was read may exist only in the memory of the operating system, if the last process was killed
    /// between write and sync. It must not be lost after this member has acted on it, so it is synced. The segment
    /// comes before its ledger, since a row in the ledger proves that the batch is durable.
    ///
    /// For batches without a row a sync is not enough. If the last process ended because a sync failed, the system may
    /// treat the data as written and still show it, but never write it (fsyncgate; Rebello et al., ATC 2020). So these
    /// batches are written again first.
    ///
    /// A torn write at the end of the log is not erased. The next batch overwrites its beginning. The rest can never be
    /// taken for a batch, because there is no valid header in it.
    pub(crate) fn repair(&mut self, listing: &Listing, plans: Vec<Plan>) -> Result<(), LogError> {
        self.clear(listing)?;
        let newest = listing.segments.len().saturating_sub(1);
        for (position, (found, plan)) in listing.segments.iter().zip(&plans).enumerate() {
            let segment = self.shared.segments.iter().nth(position).expect("every segment found was replayed");
            if !plan.is_left_by_crash(found, listing, segment) {
                plan.report(found, &mut self.findings);
            }
            self.repair_log(found, plan, position == newest)?;
        }
        for names in &listing.unneeded {
            self.remove_segment(names)?;
        }
        let gone = self.remove_oldest(&plans)?;
        for (position, (found, plan)) in listing.segments.iter().zip(&plans).enumerate().skip(gone) {
            let bytes = self.shared.segments.iter().nth(position - gone).map_or(0, |segment| segment.ledger_bytes);
            let ledger = self.repair_ledger(found, plan, position == newest, bytes)?;
            if let Some(segment) = self.shared.segments.iter_mut().nth(position - gone) {
                segment.files.ledger = Some(ledger);
            }
        }
        self.clear_ledgers(listing)?;
        self.disk.sync_dir(&self.dir).map_err(io("sync", &self.dir))?;
        if let Some(job) = self.start_reserve() {
            self.finish_reserve(job.run());
        }
        Ok(())
    }

    /// Repairs the segment's file. An error is only reported, because the ledger has the second copy; but no more
    /// batches are then written to the newest segment.
    fn repair_log(&mut self, found: &Found, plan: &Plan, newest: bool) -> Result<(), LogError> {
        let (Some(file), path) = (&found.log.file, &found.names.log) else { return Ok(()) };
        let mut failed = None;
        for (offset, bytes) in &plan.restore {
            if let Err(error) = file.write_all_at(bytes, *offset) {
                failed.get_or_insert((*offset, error));
            }
        }
        if newest {
            self.with_room(|| {
                if let Some((offset, batches)) = &plan.unlisted {
                    file.write_all_at(batches, *offset).map_err(io("write to", path))?;
                }
                file.sync_data().map_err(io("sync", path))
            })?;
        } else if let (false, Err(error)) = (plan.restore.is_empty(), file.sync_data()) {
            failed.get_or_insert((plan.restore[0].0, error));
        }
        if let Some((offset, error)) = failed {
            self.findings.push(Finding::Unrepaired { file: path.clone(), offset, error: error.to_string() });
            if let Some(segment) = self.shared.segments.current_mut().filter(|_| newest) {
                segment.closed = true;
            }
        }
        Ok(())
    }

    /// Removes the oldest segments if they are dead and need a new ledger, which would take space. Returns their
    /// number. The records that make them dead are durable, because the newest segment was synced.
    fn remove_oldest(&mut self, plans: &[Plan]) -> Result<usize, LogError> {
        let mut gone = 0;
        while plans.get(gone).is_some_and(|plan| matches!(plan.ledger, LedgerPlan::Rebuild(..))) {
            let Some(segment) = self.shared.segments.take_dead() else { break };
            self.remove_segment(&SegmentNames { log: segment.path, ledger: segment.ledger_path })?;
            gone += 1;
        }
        Ok(gone)
    }

    /// Removes a segment durably, after all earlier changes of the directory.
    fn remove_segment(&self, names: &SegmentNames) -> Result<(), LogError> {
        self.disk.sync_dir(&self.dir).map_err(io("sync", &self.dir))?;
        remove_both(self.disk.as_ref(), names)?;
        self.disk.sync_dir(&self.dir).map_err(io("sync", &self.dir))
    }

    fn repair_ledger(
        &mut self,
        found: &Found,
        plan: &Plan,
        newest: bool,
        bytes: u64,
    ) -> Result<Arc<dyn File>, LogError> {
        let path = &found.names.ledger;
        match (&plan.ledger, &found.ledger.file) {
            (LedgerPlan::Whole, Some(file)) if !newest => Ok(Arc::clone(file)),
            (LedgerPlan::Whole, Some(file)) => {
                // A failed sync can drop no row that anybody relied on: those were synced earlier.
                self.with_room(|| file.sync_data().map_err(io("sync", path)))?;
                Ok(Arc::clone(file))
            }
            (LedgerPlan::Rows(offset, rows), Some(file)) => {
                self.with_room(|| {
                    file.write_all_at(rows, *offset).map_err(io("write to", path))?;
                    file.sync_data().map_err(io("sync", path))
                })?;
                Ok(Arc::clone(file))
            }
            (LedgerPlan::Rebuild(image, ..), _) => self.make_ledger(found.header, path, image, bytes),
            (LedgerPlan::Whole | LedgerPlan::Rows(..), None) => unreachable!("a missing ledger is made anew"),
        }
    }

    fn make_ledger(
        &mut self,
        header: SegmentHeader,
        name: &Path,
        image: &[u8],
        bytes: u64,
    ) -> Result<Arc<dyn File>, LogError> {
        let fresh = self.disk.join(&self.dir, &FileKind::NewLedger.name(header.number));
        let file = match self.left_ledger(&fresh, header, bytes)? {
            Some(file) => file,
            None => self.space_for_ledger(&fresh, bytes)?,
        };
        self.with_room(|| {
            file.write_all_at(image, 0).map_err(io("write to", &fresh))?;
            file.sync_data().map_err(io("sync", &fresh))
        })?;
        self.disk.rename(&fresh, name).map_err(io("rename", &fresh))?;
        self.disk.sync_dir(&self.dir).map_err(io("sync", &self.dir))?;
        Ok(file)
    }

    /// Runs a write with its sync. If the disk is full, removes a spare and runs all of it again.
    fn with_room(&mut self, mut write: impl FnMut() -> Result<(), LogError>) -> Result<(), LogError> {
        loop {
            match write() {
                Err(error) if error.is_storage_full() => {
                    let Some(spare) = self.spares.pop_front() else { return Err(error) };
                    remove_both(self.disk.as_ref(), &spare)?;
                }
                result => return result,
            }
        }
    }

    /// A ledger from a start that a crash interrupted: it has its space, but not its name.
    fn left_ledger(&self, fresh: &Path, header: SegmentHeader, bytes: u64) -> Result<Option<Arc<dyn File>>, LogError> {
        if !self.disk.exists(fresh).map_err(io("check for", fresh))? {
            return Ok(None);
        }
        let file = self.disk.open(fresh, OpenMode::Existing).map_err(io("open", fresh))?;
        let mut found = [0; SEGMENT_HEADER_BYTES];
        let same = file.len().is_ok_and(|len| len == bytes)
            && file.read_exact_at(&mut found, 0).is_ok()
            && found == header.encode(Part::Ledger);
        if same {
            return Ok(Some(file));
        }
        self.disk.remove(fresh).map_err(io("remove", fresh))?;
        Ok(None)
    }

    /// Creates a file with `bytes` bytes of space. If the disk is full, uses the space of the reserve.
    fn space_for_ledger(&mut self, fresh: &Path, bytes: u64) -> Result<Arc<dyn File>, LogError> {
        let make = |disk: &dyn Disk| -> Result<Arc<dyn File>, LogError> {
            let file = disk.open(fresh, OpenMode::ExistingOrNew).map_err(io("open", fresh))?;
            file.allocate(bytes).map_err(io("allocate space for", fresh))?;
            Ok(file)
        };
        loop {
            match make(self.disk.as_ref()) {
                Err(error) if error.is_storage_full() && !self.spares.is_empty() => {
                    self.disk.remove(fresh).map_err(io("remove", fresh))?;
                    let Some(spare) = self.spares.pop_front() else { continue };
                    self.disk.remove(&spare.log).map_err(io("remove", &spare.log))?;
                    if bytes == self.standard_ledger_bytes() {
                        self.disk.rename(&spare.ledger, fresh).map_err(io("rename", &spare.ledger))?;
                    } else {
                        self.disk.remove(&spare.ledger).map_err(io("remove", &spare.ledger))?;
                    }
                }
                result => return result,
            }
        }
    }

    /// Removes files of interrupted writes, and spares except for one, which becomes the reserve. This comes first
    /// because later repairs may need the space. Unnamed ledgers of existing segments remain for now.
    fn clear(&mut self, listing: &Listing) -> Result<(), LogError> {
        let leftovers = &listing.leftovers;
        for (kind, number) in leftovers {
            let kinds = match kind {
                // An earlier copy of the directory has left the segment that became this spare. That segment will be
                // recycled again, under the same name.
                FileKind::Spare if listing.has_segment(*number) => continue,
                FileKind::Spare => [FileKind::Spare, FileKind::SpareLedger],
                FileKind::Reserve => [FileKind::Reserve, FileKind::ReserveLedger],
                _ => continue,
            };
            let names = SegmentNames::new(self.disk.as_ref(), &self.dir, kinds, *number);
            let complete = leftovers.contains(&(kinds[1], *number));
            if self.options.reserve && self.spares.is_empty() && complete && self.fits(&names)? {
                self.spares.push_back(names);
            }
        }
        for (kind, number) in leftovers.iter().filter(|leftover| !listing.may_be_ledger(**leftover)) {
            let path = self.disk.join(&self.dir, &kind.name(*number));
            if !self.spares.iter().any(|names| names.log == path || names.ledger == path) {
                self.disk.remove(&path).map_err(io("remove", &path))?;
            }
        }
        Ok(())
    }

    /// Removes unnamed ledgers that no segment needed.
    fn clear_ledgers(&self, listing: &Listing) -> Result<(), LogError> {
        for (kind, number) in listing.leftovers.iter().filter(|leftover| listing.may_be_ledger(**leftover)) {
            let path = self.disk.join(&self.dir, &kind.name(*number));
            remove_if_exists(self.disk.as_ref(), &path)?;
        }
        Ok(())
    }

    /// True if these files have the size of a segment and are not in use under another name.
    fn fits(&self, names: &SegmentNames) -> Result<bool, LogError> {
        for (path, bytes) in [(&names.log, self.options.segment_bytes), (&names.ledger, self.standard_ledger_bytes())] {
            let file = self.disk.open(path, OpenMode::Existing).map_err(io("open", path))?;
            let shared = self.disk.names(path).map_err(io("get the metadata of", path))? > 1;
            if shared || file.len().map_err(io("get the size of", path))? != bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
