//! Starts a process with replicas of many groups.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Engine, GroupStart};
use kontiki_log::{Identity, Log};
use kontiki_raft::{Attributes, Configuration, GroupId};

use super::Registers;
use super::desk::{Desks, SharedDesk};
use crate::random::incarnation;
use crate::subject::{Birth, StartFailure};

/// The first members. Their disks are known from the beginning, so that no entries of the log are needed for that.
fn founders(birth: &Birth, seed: u64) -> Arc<Configuration> {
    let mut founders = (*birth.founders).clone();
    for member in founders.members() {
        let incarnation = Some(incarnation(seed, member, 0));
        founders.set_attributes(member, Attributes { incarnation, ..founders.attributes(member) });
    }
    Arc::new(founders)
}

/// Opens the log and the replicas of a member in the run of a seed. `prepare` can change each replica before it is added.
/// With `quiet`, groups sleep after that time.
///
/// # Errors
/// If the disk fails, or the data on it cannot be used.
pub fn open_member(
    birth: &Birth,
    seed: u64,
    groups: impl IntoIterator<Item = GroupId>,
    compacts: bool,
    quiet: Option<Duration>,
    prepare: impl Fn(Registers) -> Registers,
) -> Result<(Engine<Registers>, Desks), StartFailure> {
    let open = || -> Result<_, Box<dyn std::error::Error>> {
        let identity = Identity { cluster_id: 1, member_id: birth.member.0 };
        let (log, mut recovered) = Log::open(birth.disk.clone(), Path::new("/wal"), identity, birth.log)?;
        let mut engine = Engine::new(birth.member, log, birth.settings, birth.clock.now());
        if let Some(quiet) = quiet {
            engine.let_groups_sleep(quiet, birth.entropy.draw());
        }
        let (mut desks, configuration) = (Desks::new(), founders(birth, seed));
        for group in groups {
            let desk = SharedDesk::default();
            let registers = Registers::open(birth.disk.clone(), group, desk.clone(), compacts)?;
            let start = GroupStart {
                group,
                configuration: Arc::clone(&configuration),
                incarnation: Some(birth.incarnation),
                seed: birth.entropy.draw(),
                force_new_cluster: birth.force_new_cluster,
            };
            engine.add_group(start, recovered.remove(&group), prepare(registers))?;
            desks.insert(group, desk);
        }
        Ok((engine, desks))
    };
    open().map_err(|error| StartFailure { member: birth.member, reason: error.to_string(), damaged: false })
}
