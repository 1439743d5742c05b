//! The actions of a script.

use std::time::Duration;

use crate::quality::Quality;

/// A member, given by its id or by its role at the time of the action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The member with this id.
    Member(u64),
    /// The leader in the latest term.
    Leader,
    /// One of the running members that do not lead, counted from zero.
    Follower(u64),
}

/// The shape of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Separates a member from all others.
    Isolate(Target),
    /// Separates the leader from the others, together with as many members as are not yet a quorum.
    Minority,
    /// Separates the leader and the smallest quorum from the others.
    Majority,
    /// This member receives nothing, but can send.
    Deaf(Target),
    /// This member can receive, but its messages are lost.
    Mute(Target),
    /// Two halves that are connected only through this member.
    Bridge(Target),
    /// Each member is connected only to the next and the previous one.
    Chain,
    /// A chain whose ends are connected as well.
    Ring,
    /// All members are connected only to this one.
    Star(Target),
}

/// A fault of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockFault {
    /// The clock runs faster by this many parts per million, or slower if negative.
    Drift(i32),
    /// The clock jumps forward.
    Jump(Duration),
    /// The wall clock is set this many milliseconds ahead of the true time.
    Wall(i64),
}

/// What happens to data after a failed sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncFate {
    /// A later sync makes it durable.
    Kept,
    /// The kernel forgets that the data was not written, and the next crash loses it, even after later syncs.
    Dropped,
}

/// The kind of a fault in single disk operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrikeKind {
    /// A read fails.
    ReadError,
    /// A write fails.
    WriteError,
    /// A sync fails.
    SyncError,
    /// A read returns a wrong bit.
    ReadFlip,
    /// A write stores a wrong bit.
    WriteFlip,
    /// A write reports success, but stores nothing.
    LoseWrite,
    /// A write stores its data at another place in the file.
    MisdirectWrite,
}

impl StrikeKind {
    /// True if a write is damaged without an error.
    #[must_use]
    pub const fn is_silent(self) -> bool {
        matches!(self, StrikeKind::WriteFlip | StrikeKind::LoseWrite | StrikeKind::MisdirectWrite)
    }
}

/// A fault in single disk operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Strike {
    /// The kind of fault.
    pub kind: StrikeKind,
    /// This many operations succeed first.
    pub after: u64,
    /// This many operations are affected.
    pub times: u64,
    /// The names of the files; `*` stands for any characters. With `/` at the end, an error affects directory operations
    /// instead of file contents: a read error fails the opening of a file, a write error a rename or a removal, and a
    /// sync error the sync of a directory.
    pub files: String,
}

/// A fault of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// The disk is slower by this factor. One ends the fault.
    Slow(u32),
    /// Operations do not end any more.
    Hang,
    /// Operations end again.
    Unhang,
    /// The disk is nearly full: files may grow by this many bytes in total.
    Full(u64),
    /// The disk has space again.
    Free,
    /// Single operations fail or are damaged.
    Strike(Strike),
    /// One sync fails after this many successful ones, and the next crash loses its data.
    SyncFails(u64),
    /// All syncs fail until the process has ended.
    SyncsFail(SyncFate),
}

/// Where stored data is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotPlace {
    /// In a file of the log.
    Log,
    /// At the same position of a log file and its second copy.
    LogBoth,
    /// In a file that does not belong to the log.
    State,
}

/// A change of the membership, for the operator to carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberOrder {
    /// Adds a learner that becomes a voter when it has caught up.
    Add(Target),
    /// Adds a learner.
    AddLearner(Target),
    /// Makes a learner a voter.
    Promote(Target),
    /// Makes a voter a learner.
    Demote(Target),
    /// Removes a member.
    Remove(Target),
    /// Removes a member and adds it again with an empty disk.
    Replace(Target),
    /// Changes two votes in one step: a voter becomes a learner, and a learner becomes a voter or another voter a
    /// learner.
    Swap(Target),
    /// Prefers a member as the leader, or ends this preference.
    Prefer(Target),
    /// Lets leaders answer reads by a lease of this many ticks. For this, clocks must neither jump nor stop.
    ReadLease(u32),
}

/// An action of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The power of a member fails. [`Action::Start`] starts it again.
    Crash(Target),
    /// The power of all members fails.
    CrashAll,
    /// The power of a member fails after this many changes to its disk.
    CrashInWork(Target, u64),
    /// Kills a process. Everything that it wrote is still there.
    Kill(Target),
    /// Starts a process, if it is down.
    Start(Target),
    /// Starts all processes that are down.
    StartAll,
    /// The power of a member fails, and it loses its disk.
    Wipe(Target),
    /// A process gets no processor time, but its clock continues.
    Pause(Target),
    /// A machine sleeps: its process gets no processor time, and its clock stops.
    Suspend(Target),
    /// Ends a pause or a suspension.
    Resume(Target),
    /// Cuts links, in both directions unless the shape says otherwise. Other links remain as they are.
    Partition(Shape),
    /// Cuts the link from the first member to the second.
    Cut(Target, Target),
    /// Ends this cut.
    Join(Target, Target),
    /// Ends all cuts, and makes all links as good as at the beginning.
    Heal,
    /// Sets the quality of the link from the first member to the second.
    Link(Target, Target, Quality),
    /// Sets the quality of all links.
    Links(Quality),
    /// Holds back everything that the first member sends to the second. After this time it arrives all at once.
    Stall(Target, Target, Duration),
    /// Ends the connection between two members.
    Reset(Target, Target),
    /// Damages the next frames from the first member to the second.
    DamageFrames(Target, Target, u32),
    /// Damages the next parts of snapshots before they are sent.
    DamageSnapshots(u32),
    /// A fault of a clock.
    Clock(Target, ClockFault),
    /// A fault of a disk.
    Disk(Target, DiskFault),
    /// Damages stored data.
    Rot(Target, RotPlace),
    /// Asks the leader to transfer its leadership to this member.
    Transfer(Target),
    /// Changes the membership.
    Members(MemberOrder),
    /// Restarts a process with log files that claim an older format. It must refuse to start, and then the files are
    /// restored.
    OldFormat(Target),
}
