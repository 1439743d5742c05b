//! The members of the cluster in the state: names and URLs, who is to be added, and who was removed.
//!
//! Raft's configuration decides who votes, and the two follow each other. [`MemberCommand::Add`] records that a member
//! is to be added. The leader then changes the configuration. [`MemberCommand::Settle`] is applied with each
//! configuration in the log: members in it are no longer waiting to be added, and members that are no longer in it are
//! removed, except for their IDs, which are never used again. If there is a crash between these steps, the next leader
//! continues.

use bytes::Bytes;

use crate::apply::state::State;
use crate::error::{Failure, KvError, OperationError};
use crate::read::row_scan::{Row, RowScan};
use crate::read::view::View;
use crate::request::codec::{decode_member, encode_member};
use crate::request::{Member, MemberCommand, Reply};
use crate::table::Table;

/// The status of an ID that differs from the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// To be added, and not in the configuration yet.
    Wanted,
    /// Was a member, and can never be one again.
    Removed,
}

impl Standing {
    pub(crate) fn byte(self) -> u8 {
        match self {
            Standing::Wanted => 1,
            Standing::Removed => 2,
        }
    }

    pub(crate) fn of(row: &[u8]) -> Result<Standing, KvError> {
        match row {
            [1] => Ok(Standing::Wanted),
            [2] => Ok(Standing::Removed),
            _ => Err(KvError::Damaged { table: Table::Standings, what: "unknown membership status" }),
        }
    }
}

/// The members, by ID.
pub(crate) fn members(view: &View) -> Result<Vec<Member>, KvError> {
    RowScan::all(view, Table::Members).map(|row| decode(&row?.1)).collect()
}

/// Who is to be added and who was removed, by ID.
pub(crate) fn standings(view: &View) -> Result<Vec<(u64, Standing)>, KvError> {
    let decode = |row: Result<Row, KvError>| {
        let (key, row) = row?;
        Ok((member_id(Table::Standings, &key)?, Standing::of(&row)?))
    };
    RowScan::all(view, Table::Standings).map(decode).collect()
}

/// The ID in the key of a row.
pub(crate) fn member_id(table: Table, key: &[u8]) -> Result<u64, KvError> {
    let key = key.try_into().map_err(|_| KvError::Damaged { table, what: "invalid key length" })?;
    Ok(u64::from_be_bytes(key))
}

/// Decodes a row of the table `members`.
pub(crate) fn decode(row: &Bytes) -> Result<Member, KvError> {
    decode_member(row).map_err(|_| KvError::Damaged { table: Table::Members, what: "unreadable member" })
}

fn member(state: &State, id: u64) -> Result<Option<Member>, KvError> {
    state.view.get(Table::Members, &id.to_be_bytes())?.as_ref().map(decode).transpose()
}

fn standing(state: &State, id: u64) -> Result<Option<Standing>, KvError> {
    state.view.get(Table::Standings, &id.to_be_bytes())?.map(|row| Standing::of(&row)).transpose()
}

fn write(state: &mut State, member: &Member) {
    state.write_row(Table::Members, &member.id.to_be_bytes(), Some(encode_member(member)));
}

fn write_standing(state: &mut State, id: u64, standing: Option<Standing>) {
    let row = standing.map(|standing| Bytes::copy_from_slice(&[standing.byte()]));
    state.write_row(Table::Standings, &id.to_be_bytes(), row);
}

/// Records the name of a member and its URLs for clients. Its URLs for other members count only if the member is not
/// known yet.
pub(crate) fn describe(state: &mut State, description: &Member) -> Result<Reply, Failure> {
    if standing(state, description.id)? != Some(Standing::Removed) {
        let member = match member(state, description.id)? {
            Some(known) => {
                Member { name: description.name.clone(), client_urls: description.client_urls.clone(), ..known }
            }
            None => description.clone(),
        };
        write(state, &member);
    }
    Ok(Reply::MemberAttributes)
}

/// Applies a command.
pub(crate) fn apply(state: &mut State, command: &MemberCommand) -> Result<Reply, Failure> {
    match command {
        MemberCommand::Add { id, peer_urls, learner, learners_max } => {
            add(state, *id, peer_urls, *learner, *learners_max)?
        }
        MemberCommand::Update { id, peer_urls } => update(state, *id, peer_urls)?,
        MemberCommand::Settle { members } => settle(state, members)?,
    }
    Ok(Reply::Membership)
}

fn add(state: &mut State, id: u64, peer_urls: &[String], learner: bool, learners_max: u32) -> Result<(), Failure> {
    let members = members(&state.view)?;
    if standing(state, id)?.is_some() || members.iter().any(|member| member.id == id) {
        return Err(OperationError::MemberExists.into());
    }
    check_urls(&members, id, peer_urls)?;
    let learners = members.iter().filter(|member| member.is_learner).count();
    if learner && learners >= learners_max as usize {
        return Err(OperationError::TooManyLearners.into());
    }
    write(state, &Member { id, peer_urls: peer_urls.to_vec(), is_learner: learner, ..Member::default() });
    write_standing(state, id, Some(Standing::Wanted));
    Ok(())
}

fn update(state: &mut State, id: u64, peer_urls: &[String]) -> Result<(), Failure> {
    if standing(state, id)? == Some(Standing::Removed) {
        return Err(OperationError::MemberNotFound.into());
    }
    check_urls(&members(&state.view)?, id, peer_urls)?;
    let member = member(state, id)?.unwrap_or_else(|| Member { id, ..Member::default() });
    write(state, &Member { peer_urls: peer_urls.to_vec(), ..member });
    Ok(())
}

/// No two members may have the same URL.
fn check_urls(members: &[Member], id: u64, peer_urls: &[String]) -> Result<(), OperationError> {
    let mut others = members.iter().filter(|member| member.id != id).flat_map(|member| &member.peer_urls);
    if others.any(|taken| peer_urls.contains(taken)) { Err(OperationError::PeerUrlExists) } else { Ok(()) }
}

fn settle(state: &mut State, configured: &[(u64, bool)]) -> Result<(), Failure> {
    for (id, _) in standings(&state.view)? {
        if configured.iter().any(|(member, _)| *member == id) {
            write_standing(state, id, None); // even of a removed member: the configuration decides
        }
    }
    for member in members(&state.view)? {
        match configured.iter().find(|(id, _)| *id == member.id) {
            Some((_, learner)) if member.is_learner && !learner => {
                write(state, &Member { is_learner: false, ..member });
            }
            Some(_) => {}
            None if standing(state, member.id)? == Some(Standing::Wanted) => {}
            None => {
                state.write_row(Table::Members, &member.id.to_be_bytes(), None);
                write_standing(state, member.id, Some(Standing::Removed));
            }
        }
    }
    Ok(())
}
