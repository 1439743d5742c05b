//! The scrub: choosing what to read next, and handling what it finds.

use std::path::Path;

use kontiki_raft::GroupId;

use crate::finding::Finding;
use crate::gaps::Gap;
use crate::log::Log;
use crate::read::scrub::{Cursor, Loss, ScrubDone, ScrubJob};

impl Log {
    /// Returns a job that reads about `bytes_max` bytes of batches and their rows in the ledger. `None` if nothing is
    /// durable, or while another scrub job is running.
    pub fn start_scrub(&mut self, bytes_max: u64) -> Option<ScrubJob> {
        let first = self.shared.segments.first_sequence();
        if self.scrub.under_way || self.has_failed() || self.settled < first {
            return None;
        }
        let from = if self.scrub.next < first || self.scrub.next > self.settled { first } else { self.scrub.next };
        let (job, next) = ScrubJob::new(&self.shared.segments, from, self.settled, bytes_max)?;
        self.scrub = Cursor { next, under_way: true };
        Some(job)
    }

    /// Handles the result of a scrub job. Lost payloads become gaps, as with [`Log::lose`]; returns the new ones.
    /// Ignores the result if the segment was removed in the meantime.
    pub fn finish_scrub(&mut self, done: ScrubDone) -> Vec<(GroupId, Gap)> {
        assert!(self.scrub.under_way, "a piece is being read");
        self.scrub.under_way = false;
        let Some(segment) = self.shared.segments.iter_mut().find(|segment| segment.number() == done.segment) else {
            return Vec::new();
        };
        // A write to a page that cannot be read in part would fail, and a failed write is final.
        segment.closed |= done.findings.iter().any(|finding| matches!(finding, Finding::Unreadable { .. }));
        let path = segment.path.clone();
        let found = done.losses.into_iter().flat_map(|loss| self.note_loss(&path, &loss)).collect();
        for damaged in done.damaged {
            if !self.damaged.contains(&damaged) {
                self.damaged.push(damaged);
            }
        }
        self.unknown.extend(done.unknown);
        self.note(done.findings);
        found
    }

    /// Turns the entries that were lost into gaps. Returns the new gaps.
    fn note_loss(&mut self, path: &Path, loss: &Loss) -> Vec<(GroupId, Gap)> {
        let Loss { sequence, entries, offset, ref damage } = *loss;
        let spans = match entries {
            Some(entries) => vec![entries],
            None => {
                let by_group = self.groups.iter().map(|(group, log)| (*group, log.spans_in(sequence)));
                let mut spans: Vec<(GroupId, Gap)> =
                    by_group.flat_map(|(group, spans)| spans.into_iter().map(move |gap| (group, gap))).collect();
                spans.sort_unstable_by_key(|(group, gap)| (*group, gap.first));
                spans
            }
        };
        let mut found = Vec::new();
        for (group, span) in spans {
            let Some(log) = self.groups.get_mut(&group) else { continue };
            for gap in log.lose(span, Some(sequence), self.settled, &mut self.shared.cache) {
                let (file, damage, Gap { first, last }) = (path.to_path_buf(), damage.clone(), gap);
                self.findings.push(Finding::Lost { file, offset, group, first, last, damage, needed: true });
                found.push((group, gap));
            }
        }
        found
    }

    /// Adds findings that are not known yet.
    pub(crate) fn note(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            if self.findings.len() < FINDINGS_MAX && !self.findings.contains(&finding) {
                self.findings.push(finding);
            }
        }
    }
}

/// Limit for the list of findings. Damage that remains is found in every round, but listed only once.
const FINDINGS_MAX: usize = 1000;
