//! Decodes commands, and the parts of them that are also stored in tables.

use bytes::Bytes;

use super::auth;
use super::layout::{
    ALARM, CLUSTER_VERSION, COMPACT, DELETE_RANGE, DEPTH_MAX, DOWNGRADE, DecodeError, LEASE_CHECKPOINT, LEASE_EXPIRE,
    LEASE_GRANT, LEASE_REVOKE, MEMBER_ADD, MEMBER_ATTRIBUTES, MEMBER_UPDATE, MEMBERS_SETTLE, PUT, RANGE, TXN, VERSION,
    alarm_of,
};
use crate::request::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, FeatureLevel, KeyRange, Member, MemberCommand,
    PutRequest, RangeRequest, RequestOp, SortOrder, SortTarget, TxnRequest,
};
use crate::wire::Wire;

/// Decodes a command.
pub(crate) fn decode(bytes: &Bytes) -> Result<Command, DecodeError> {
    let mut decoder = Decoder { wire: Wire::new(bytes), whole: bytes };
    let version = decoder.byte()?;
    if version != VERSION {
        return Err(DecodeError::Version { found: version });
    }
    let command = decoder.command()?;
    if decoder.wire.remaining() > 0 {
        return Err(DecodeError::Trailing { offset: decoder.wire.position() });
    }
    Ok(command)
}

/// Decodes a version.
pub(crate) fn decode_level(bytes: &Bytes) -> Result<FeatureLevel, DecodeError> {
    Decoder { wire: Wire::new(bytes), whole: bytes }.level()
}

/// Decodes a member.
pub(crate) fn decode_member(bytes: &Bytes) -> Result<Member, DecodeError> {
    Decoder { wire: Wire::new(bytes), whole: bytes }.member()
}

/// Decodes commands, with an error for each kind of wrong input.
pub(crate) struct Decoder<'a> {
    pub(crate) wire: Wire<'a>,
    pub(crate) whole: &'a Bytes,
}

impl Decoder<'_> {
    fn command(&mut self) -> Result<Command, DecodeError> {
        Ok(match self.byte()? {
            PUT => Command::Put(self.put()?),
            DELETE_RANGE => Command::DeleteRange(self.delete()?),
            TXN => Command::Txn(self.txn(DEPTH_MAX)?),
            COMPACT => Command::Compact { revision: self.signed()? },
            LEASE_GRANT => Command::LeaseGrant { id: self.signed()?, ttl: self.signed()? },
            LEASE_REVOKE => Command::LeaseRevoke { id: self.signed()? },
            ALARM => {
                let raise = self.flags(1)? == 1;
                let byte = self.byte()?;
                let alarm = alarm_of(byte).ok_or_else(|| self.unknown("alarm", byte))?;
                Command::Alarm { raise, alarm, member: self.varint()? }
            }
            MEMBER_ATTRIBUTES => Command::MemberAttributes(self.member()?),
            MEMBER_ADD => Command::Membership(MemberCommand::Add {
                id: self.varint()?,
                learner: self.flags(1)? == 1,
                learners_max: u32::try_from(self.varint()?).map_err(|_| self.length())?,
                peer_urls: self.list(|decoder| decoder.text())?,
            }),
            MEMBER_UPDATE => Command::Membership(MemberCommand::Update {
                id: self.varint()?,
                peer_urls: self.list(|decoder| decoder.text())?,
            }),
            MEMBERS_SETTLE => Command::Membership(MemberCommand::Settle {
                members: self.list(|decoder| Ok((decoder.varint()?, decoder.flags(1)? == 1)))?,
            }),
            LEASE_CHECKPOINT => {
                let applied = self.varint()?;
                let lease =
                    |decoder: &mut Self| Ok((decoder.signed()?, Some(decoder.signed()?).filter(|left| *left >= 0)));
                Command::LeaseCheckpoint { applied, leases: self.list(lease)? }
            }
            LEASE_EXPIRE => Command::LeaseExpire { applied: self.varint()?, id: self.signed()? },
            CLUSTER_VERSION => Command::ClusterVersion(self.level()?),
            DOWNGRADE => Command::Downgrade(if self.flags(1)? == 1 { Some(self.level()?) } else { None }),
            kind => match auth::decode_command(kind, self)? {
                Some(command) => Command::Auth(command),
                None => return Err(self.unknown("kind", kind)),
            },
        })
    }

    pub(crate) fn key_range(&mut self) -> Result<KeyRange, DecodeError> {
        Ok(KeyRange { key: self.bytes()?, range_end: self.bytes()? })
    }

    fn put(&mut self) -> Result<PutRequest, DecodeError> {
        let flags = self.flags(0b111)?;
        Ok(PutRequest {
            prev_kv: flags & 1 != 0,
            ignore_value: flags & 2 != 0,
            ignore_lease: flags & 4 != 0,
            lease: self.signed()?,
            key: self.bytes()?,
            value: self.bytes()?,
        })
    }

    fn delete(&mut self) -> Result<DeleteRangeRequest, DecodeError> {
        Ok(DeleteRangeRequest { prev_kv: self.flags(1)? == 1, range: self.key_range()? })
    }

    fn range(&mut self) -> Result<RangeRequest, DecodeError> {
        let flags = self.flags(0b11)?;
        let sort_order = match self.byte()? {
            0 => SortOrder::None,
            1 => SortOrder::Ascend,
            2 => SortOrder::Descend,
            found => return Err(self.unknown("sort order", found)),
        };
        let sort_target = match self.byte()? {
            0 => SortTarget::Key,
            1 => SortTarget::Version,
            2 => SortTarget::Create,
            3 => SortTarget::Mod,
            4 => SortTarget::Value,
            found => return Err(self.unknown("sort target", found)),
        };
        Ok(RangeRequest {
            keys_only: flags & 1 != 0,
            count_only: flags & 2 != 0,
            sort_order,
            sort_target,
            limit: self.signed()?,
            revision: self.signed()?,
            min_mod_revision: self.signed()?,
            max_mod_revision: self.signed()?,
            min_create_revision: self.signed()?,
            max_create_revision: self.signed()?,
            range: self.key_range()?,
        })
    }

    fn txn(&mut self, depth: usize) -> Result<TxnRequest, DecodeError> {
        let depth = depth.checked_sub(1).ok_or(DecodeError::Depth)?;
        Ok(TxnRequest {
            compare: self.list(|decoder| decoder.compare())?,
            success: self.list(|decoder| decoder.operation(depth))?,
            failure: self.list(|decoder| decoder.operation(depth))?,
        })
    }

    fn operation(&mut self, depth: usize) -> Result<RequestOp, DecodeError> {
        Ok(match self.byte()? {
            RANGE => RequestOp::Range(self.range()?),
            PUT => RequestOp::Put(self.put()?),
            DELETE_RANGE => RequestOp::DeleteRange(self.delete()?),
            TXN => RequestOp::Txn(self.txn(depth)?),
            found => return Err(self.unknown("operation", found)),
        })
    }

    fn compare(&mut self) -> Result<Compare, DecodeError> {
        let result = match self.byte()? {
            0 => CompareResult::Equal,
            1 => CompareResult::Greater,
            2 => CompareResult::Less,
            3 => CompareResult::NotEqual,
            found => return Err(self.unknown("comparison", found)),
        };
        let target = match self.byte()? {
            0 => CompareTarget::Version(self.signed()?),
            1 => CompareTarget::CreateRevision(self.signed()?),
            2 => CompareTarget::ModRevision(self.signed()?),
            3 => CompareTarget::Value(self.bytes()?),
            4 => CompareTarget::Lease(self.signed()?),
            found => return Err(self.unknown("comparison target", found)),
        };
        Ok(Compare { result, target, range: self.key_range()? })
    }

    fn level(&mut self) -> Result<FeatureLevel, DecodeError> {
        let mut part = || u32::try_from(self.varint()?).map_err(|_| self.length());
        Ok(FeatureLevel { major: part()?, minor: part()? })
    }

    fn member(&mut self) -> Result<Member, DecodeError> {
        Ok(Member {
            id: self.varint()?,
            is_learner: self.flags(1)? == 1,
            name: self.text()?,
            peer_urls: self.list(|decoder| decoder.text())?,
            client_urls: self.list(|decoder| decoder.text())?,
        })
    }

    /// A list after its length. Every item takes at least one byte, so a length above the number of bytes left is
    /// refused before anything is allocated.
    pub(crate) fn list<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.varint()?;
        if count > self.wire.remaining() as u64 {
            return Err(self.length());
        }
        (0..count).map(|_| item(self)).collect()
    }

    pub(crate) fn text(&mut self) -> Result<String, DecodeError> {
        let slice = self.wire.slice().ok_or_else(|| self.length())?;
        let offset = self.wire.position();
        String::from_utf8(slice.to_vec()).map_err(|_| DecodeError::Text { offset })
    }

    pub(crate) fn flags(&mut self, known: u8) -> Result<u8, DecodeError> {
        let flags = self.byte()?;
        if flags & !known != 0 {
            return Err(self.unknown("flags", flags));
        }
        Ok(flags)
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes, DecodeError> {
        self.wire.shared(self.whole).ok_or_else(|| self.length())
    }

    pub(crate) fn byte(&mut self) -> Result<u8, DecodeError> {
        self.wire.byte().ok_or_else(|| self.length())
    }

    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        self.wire.varint().ok_or_else(|| self.length())
    }

    fn signed(&mut self) -> Result<i64, DecodeError> {
        self.wire.signed().ok_or_else(|| self.length())
    }

    fn length(&self) -> DecodeError {
        DecodeError::Length { offset: self.wire.position() }
    }

    pub(crate) fn unknown(&self, what: &'static str, found: u8) -> DecodeError {
        DecodeError::Kind { what, found, offset: self.wire.position() - 1 }
    }
}
