//! What a member says and does when it is known to differ from others: by its history, or by its state.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_engine::{Divergence, HistoryConflict};
use kontiki_kv::Alarm;

use super::StoreMachine;
use crate::digests::NOBODY;
use crate::link::ConflictSource;
use crate::status::{Conflict, HISTORY_CONFLICT};

impl StoreMachine {
    /// The members of other histories have changed.
    pub(super) fn note_conflict(&self, conflict: Option<&HistoryConflict>) {
        let conflict = conflict.map(|conflict| Conflict { isolated: conflict.isolated, text: self.explain(conflict) });
        match &conflict {
            Some(Conflict { text, .. }) => tracing::error!("{text}"),
            None => tracing::info!("split brain resolved: no diverged members remain"),
        }
        self.link.set_conflict(ConflictSource::Members, conflict);
    }

    fn explain(&self, conflict: &HistoryConflict) -> String {
        let known = self.link.reader().members().unwrap_or_default();
        let name = |id: u64| match known.iter().find(|member| member.id == id && !member.name.is_empty()) {
            Some(member) => format!("{} ({id:x})", member.name),
            None => format!("member {id:x}"),
        };
        let others = conflict.members.keys().map(|id| name(id.0)).collect::<Vec<_>>().join(" and ");
        let cause = conflict.members.values().next().map(ToString::to_string).unwrap_or_default();
        let (state, majority, minority) = if conflict.isolated {
            ("This member has stopped serving requests", "the other members'", "this member")
        } else {
            ("This member keeps serving requests without the diverged member", "this member's", "the diverged member")
        };
        let has_forked = conflict.isolated && conflict.members.values().any(|why| matches!(why, Divergence::Fork(_)));
        let undo = if has_forked {
            ". If you have since put the other members' most recent data directories back, delete the file \
             `member/forks` in this member's data directory and restart this member"
        } else {
            ""
        };
        format!(
            "{HISTORY_CONFLICT}: split brain: this member has diverged from {others}: {cause}. {state}. No data has \
             been deleted on either side. To continue with {majority} data, move the data directory of {minority} \
             aside, then remove {minority} from the cluster and add it again. To continue with the data of {minority}, \
             stop all members, start {minority} once with --force-new-cluster, and add the other members again with \
             empty data directories{undo}"
        )
    }

    /// Reads again whether the alarm CORRUPT concerns this member. If it names nobody, any member may be the wrong one.
    pub(super) fn follow_alarms(&self) {
        let alarms = self.kv.reader().alarms().unwrap_or_default(); // clients get the error of a damaged state
        let is_named = [self.options.member_id, NOBODY].iter().any(|id| alarms.contains(&(*id, Alarm::Corrupt)));
        self.link.accused.store(is_named, Relaxed);
        self.link.follow_mode(); // the fence of a cutover is an alarm too
    }
}
