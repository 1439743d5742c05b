//! Plans for the profiles in which an operator recovers from disasters, or switches to a standby.

use std::time::Duration;

use super::{Dice, Family, Plan, Profile, faults};
use crate::random::{purpose, stream};
use crate::script::Action;

impl Plan {
    /// The plan for disaster recovery of the etcd store.
    pub(crate) fn draw_for_etcd_recovery(seed: u64) -> Plan {
        let mut random = stream(seed, purpose::PLAN, Profile::ALL.len() as u64 + 101);
        let mut dice = Dice(&mut random);
        let duration = Duration::from_secs(dice.between(30, 120));
        let mut plan =
            Plan { spares: 0, damageable: Vec::new(), duration, ..Plan::without_faults(seed, &[3, 3, 5], &mut dice) };
        plan.draw_faults_beside_disasters();
        plan
    }

    /// The plan for one of the two clusters of the profile `standby`. No member is replaced, and the clocks are correct,
    /// because the checks of leases compare times across both clusters.
    pub(crate) fn draw_for_standby(seed: u64) -> Plan {
        let mut random = stream(seed, purpose::PLAN, Profile::ALL.len() as u64 + 102);
        let mut dice = Dice(&mut random);
        let duration = Duration::from_secs(90);
        let mut plan =
            Plan { spares: 0, damageable: Vec::new(), duration, ..Plan::without_faults(seed, &[3], &mut dice) };
        plan.settings.raft.check_quorum = true;
        let is_wanted = |(family, _): &(Family, u64)| {
            use Family::{Clock, Damage, Membership, OldFormat, Wipe};
            !matches!(family, Clock | Damage | Membership | OldFormat | Wipe)
        };
        // A cutover needs both clusters, so each has half of the usual faults.
        let families: Vec<_> =
            Profile::Default.families().filter(is_wanted).map(|(family, gap)| (family, 2 * gap)).collect();
        plan.script = faults::script_of(&plan, &families, false, None);
        plan.script.lines.retain(|line| !matches!(line.action, Action::Members(_)));
        plan
    }

    /// Replaces the script by one that destroys no data and leaves the clocks alone. Only the disasters destroy disks, and a point in
    /// time means nothing with a wrong clock.
    pub(super) fn draw_faults_beside_disasters(&mut self) {
        let is_wanted = |(family, _): &(Family, u64)| {
            use Family::{BadLinks, Crash, CrashAll, CrashInWork, FullDisk, Kill, Partition, Pause, Reset, SlowDisk};
            matches!(
                family,
                Crash | CrashAll | CrashInWork | Kill | Pause | Partition | BadLinks | Reset | SlowDisk | FullDisk
            )
        };
        let families: Vec<_> = Profile::Default.families().filter(is_wanted).collect();
        self.script = faults::script_of(self, &families, false, None);
        self.script.lines.retain(|line| !matches!(line.action, Action::Members(_)));
    }

    /// The same plan without the faults of clocks.
    pub(crate) fn with_correct_clocks(mut self) -> Plan {
        self.script.lines.retain(|line| !matches!(line.action, Action::Clock(..)));
        self
    }
}
