//! The file `member/former-members`, which lists the members that `--force-new-cluster` has left behind.
//!
//! A group recognizes a forced recovery by the member's new incarnation. But a group that is new, or that has just added
//! the member, has not recorded any incarnation for it. Such a group is from before the recovery if it has one of these
//! members, because their IDs are never used again.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use kontiki_code_size::CollectTree;
use kontiki_world::Disk;

use crate::data_dir::{read_text, replace_text};

const NAME: &str = "former-members";
const FORMAT: &str = "kontiki-former-members 1";

/// Adds these members to the file, durably.
///
/// # Errors
/// If the file cannot be read or written.
pub fn record_former_members(disk: &dyn Disk, member_dir: &Path, members: &BTreeSet<u64>) -> io::Result<()> {
    let known = read(disk, member_dir)?;
    let text = known.union(members).fold(FORMAT.to_owned(), |text, id| format!("{text}\nmember {id:x}"));
    replace_text(disk, &member_dir.join(NAME), &text)
}

/// The members in the file, if it exists. A corrupt line names no member.
pub(super) fn read(disk: &dyn Disk, member_dir: &Path) -> io::Result<BTreeSet<u64>> {
    let path = member_dir.join(NAME);
    if !disk.exists(&path)? {
        return Ok(BTreeSet::new());
    }
    let text = read_text(disk, &path)?.unwrap_or_default();
    Ok(text.lines().filter_map(|line| u64::from_str_radix(line.strip_prefix("member ")?, 16).ok()).collect_set())
}
