//! `kontiki import --data-dir` without `--from`: makes a member of the files of a stopped etcd.
//!
//! One member cannot know which entries at the end of its log are committed, so all of them are applied. With several
//! members, the ID of the new cluster is a fingerprint of the result, and members with different results refuse each
//! other. A cluster then works only if a majority has the same result. Every acknowledged write is in the log of a
//! majority, so it is in that result, too. The other entries are writes whose clients got no response.

use std::path::Path;
use std::time::Instant;

use kontiki_cli::Failure;
use kontiki_cli::file_kinds::refuse_store_dir;
use kontiki_cli::output::{Form, print};
use kontiki_cli::owner::NewDirectory;
use kontiki_cli::progress::Progress;
use kontiki_etcd_files::{Directory, Error as FileError};
use kontiki_kv::{Accounts, Failure as KvFailure, Member, PermissionKind, RangeRequest, Reader};
use kontiki_store::{Adoption, adopt};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::ImportArgs;
use super::switch::{Paths, is_etcds};
use super::takeover_report::Report;
use crate::etcd::{Error, load, replay};

/// Takes over the etcd in this directory, and prints the report.
pub fn run(args: &ImportArgs, dir: &Path) -> Result<(), Failure> {
    refuse_store_dir(dir)?;
    let source = Paths::of(dir, args.wal_dir.as_deref());
    let text = match (take_over(args, &source)?, args.write_out) {
        (Some(report), Form::Simple) => report.text(),
        (Some(report), Form::Json) => format!("{}\n", report.json()),
        (None, Form::Simple) => {
            format!(
                "{} has already been imported. The original etcd files are in {}\n",
                dir.display(),
                source.aside.display()
            )
        }
        (None, Form::Json) => format!("{}\n", json!({ "alreadyTakenOver": true })),
    };
    print(text.as_bytes()).map_err(Failure::io)
}

/// None if an earlier run has done it.
fn take_over(args: &ImportArgs, source: &Paths) -> Result<Option<Report>, Error> {
    if source.is_switched() {
        source.finish()?;
    }
    let (member, log) = source.etcds();
    if !is_etcds(member) {
        return Err(not_etcds(source).into());
    }
    if source.is_switched() && args.into.is_none() {
        return Ok(None);
    }
    let mut directory = Directory::open(member, &log)?;
    let into = args.into.as_ref().map(|dir| Paths::of(dir, None));
    into.iter().try_for_each(refuse_content)?;
    let target = into.as_ref().unwrap_or(source);
    let (place, left_behind) = (NewDirectory::at(&target.dir), target.left_behind());
    target.begin()?;
    let report = build(&mut directory, args.member.as_deref(), target).and_then(|report| {
        match &into {
            Some(into) => into.install(&place, member)?,
            None => source.switch()?,
        }
        Ok(report)
    });
    if report.is_err() {
        let _ = target.discard(); // the first error is the one to report, and the next run tries again
    }
    let report = report?;
    target.finish()?;
    for (old, new) in left_behind {
        let (old, new) = (old.display(), new.display());
        eprintln!(
            "WARNING: {old} was a symbolic link or a mount point, but the imported files in {new} are not on the disk \
             that it referred to. To keep using that disk, move {new} there before you first start the member, and \
             leave a symbolic link in its place"
        );
    }
    Ok(Some(Report { aside: into.is_none().then(|| source.aside.clone()), ..report }))
}

fn not_etcds(source: &Paths) -> FileError {
    let what = if source.is_switched() {
        "this is a Kontiki data directory, and it contains no etcd files"
    } else if is_etcds(&source.dir) {
        "this is the `member` subdirectory of a data directory. Specify its parent directory"
    } else {
        "not an etcd data directory: member/snap/db is missing. Specify etcd's --data-dir, or use --from to copy a \
         running etcd cluster"
    };
    FileError::unusable(&source.dir, what)
}

/// A new directory may have only what an interrupted run has left.
fn refuse_content(into: &Paths) -> Result<(), FileError> {
    let entries = kontiki_world::directory_content(&into.dir).map_err(FileError::io("read", &into.dir))?;
    if entries.iter().any(|entry| entry.path() != into.importing) {
        return Err(FileError::unusable(
            &into.dir,
            "this directory is not empty. Specify a new or empty directory with --into",
        ));
    }
    Ok(())
}

/// Writes the new member beside its final place.
fn build(directory: &mut Directory, wanted: Option<&str>, target: &Paths) -> Result<Report, Error> {
    let start = Instant::now();
    let mut loader = load::load(&directory.database, &directory.meta, &target.importing)?;
    let requests = replay::replay(directory, &mut loader)?;
    warn(directory);
    let member = |(id, member): (&u64, &kontiki_etcd_files::Member)| {
        let kontiki_etcd_files::Member { name, peer_urls, is_learner } = member.clone();
        Member { id: *id, name, peer_urls, is_learner, client_urls: Vec::new() }
    };
    let members: Vec<Member> = directory.members.present.iter().map(member).collect();
    let member_id = own_id(directory, &members, wanted)?;
    let (log, reader) = (&directory.log, loader.reader());
    // Logs with the same requests can end at different positions, so a cluster begins a new one.
    let (cluster_id, index, term) = match members.len() {
        1 => (log.cluster_id, log.last.0.max(directory.meta.index).max(1), log.term.max(log.last.1).max(1)),
        _ => (fingerprint(log.cluster_id, &members, &reader)?, 1, 1),
    };
    let state = loader.finish(index, term)?;
    let progress = Progress::of_bytes("writing", state.row_bytes());
    let adoption = Adoption { cluster_id, member_id, members };
    adopt(state, &adoption, &target.importing, target.wal_dir.as_deref(), &mut |bytes| progress.advance(bytes))?;
    let everything = kontiki_kv::KeyRange { key: vec![0].into(), range_end: vec![0].into() };
    let count = RangeRequest { range: everything, count_only: true, ..RangeRequest::default() };
    Ok(Report {
        dir: target.dir.clone(),
        member: target.member.clone(),
        aside: None,
        wal_dir: target.wal_dir.clone(),
        adoption,
        last_entry: log.last,
        requests,
        uncommitted: log.last.0.saturating_sub(log.commit.max(directory.meta.index).max(log.base)),
        revision: reader.revision(),
        compacted: reader.compacted(),
        keys: read(reader.range(&count))?.0.count,
        leases: reader.leases()?.len(),
        alarms: reader.alarms()?.len(),
        accounts: reader.accounts(),
        took: start.elapsed(),
    })
}

fn warn(directory: &Directory) {
    if directory.has_old_keys {
        eprintln!("WARNING: etcd contains keys that were written with the v2 API. These keys are not imported");
    }
    let (database, log) = (directory.meta.index, directory.log.last.0);
    if database > log {
        eprintln!(
            "WARNING: etcd's database is at index {database}, but its write-ahead log ends at index {log}. This can \
             happen after a crash. If you copied the files, make sure that the newest *.wal file is included"
        );
    }
}

/// The member that the directory is for: the one that is named, or the one that wrote the log.
fn own_id(directory: &Directory, members: &[Member], wanted: Option<&str>) -> Result<u64, FileError> {
    let is_it = |member: &&Member| match wanted {
        Some(wanted) => member.name == wanted || format!("{:x}", member.id) == wanted,
        None => member.id == directory.log.member_id,
    };
    let found: Vec<&Member> = members.iter().filter(is_it).collect();
    let listed: Vec<String> = members.iter().map(|member| format!("{:?} ({:x})", member.name, member.id)).collect();
    let what = match (&found[..], wanted) {
        ([member], _) if members.iter().any(|member| !member.is_learner) => return Ok(member.id),
        (_, Some(wanted)) => {
            format!("--member {wanted:?} must be the name or ID of one of these members: {}", listed.join(", "))
        }
        (_, None) => {
            "this member was removed from its cluster, or has not joined it yet. Import a different member".to_owned()
        }
    };
    Err(FileError::unusable(directory.database.path(), what))
}

/// A hash of what the members must agree on. The hashes of passwords are left out, because each member of etcd 3.4
/// has its own; the auth revision shows every change of a password.
fn fingerprint(cluster_id: u64, members: &[Member], state: &Reader) -> Result<u64, Error> {
    let Accounts { enabled, revision, users, roles } = state.accounts();
    let members: Vec<_> = members.iter().map(|member| (member.id, &member.peer_urls, member.is_learner)).collect();
    let users: Vec<_> = users.iter().map(|(name, password, roles)| (name, password.is_some(), roles)).collect();
    let permissions = roles.iter().flat_map(|(name, permissions)| permissions.iter().map(move |one| (name, one)));
    let access = |kind: PermissionKind| (kind.reads(), kind.writes());
    let permissions: Vec<_> =
        permissions.map(|(name, one)| (name, access(one.kind), &one.range.key[..], &one.range.range_end[..])).collect();
    let roles: Vec<_> = roles.iter().map(|(name, _)| name).collect();
    let alarms: Vec<_> = state.alarms()?.into_iter().map(|(member, alarm)| (member, alarm as u8)).collect();
    let keys = (state.revision(), state.compacted(), read(state.hash_kv(0))?.hash);
    let all = json!([cluster_id, members, keys, alarms, enabled, revision, users, roles, permissions]);
    let mut hash = Sha256::new_with_prefix(all.to_string());
    state.leases()?.into_iter().for_each(|(id, ttl)| hash.update([id.to_be_bytes(), ttl.to_be_bytes()].as_flattened()));
    Ok(hash.finalize().iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte)))
}

/// The result of a read at the newest revision.
fn read<T>(result: Result<T, KvFailure>) -> Result<T, Error> {
    result.map_err(|failure| match failure {
        KvFailure::Storage(error) => error.into(),
        KvFailure::Operation(refusal) => unreachable!("the newest revision can always be read: {refusal}"),
    })
}
