//! Raw keys. Their writes need no latches: only a compare-and-swap depends on the state, and that is decided when it is
//! applied. So any number of writes to one key share a round of replication.

use bytes::Bytes;
use crc::{CRC_64_XZ, Crc};
use kontiki_txn::{Fault, key};

use crate::api::{Checksum, Column, Error, Raw, RawPut, Response, Row, Space, Span};
use crate::command::Command;
use crate::raw_value::{DELETED, RawValue};
use crate::serve::budget::{Budgeted, check_apart, check_count};
use crate::serve::consensus::check_size;
use crate::serve::core::Core;
use crate::serve::prefetch::KEYS_MAX;
use crate::serve::routing::RequestContext;
use crate::storage::RangeRows;

static CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_XZ);

fn column(space: Space) -> Column {
    match space {
        Space::Plain => Column::Plain,
        Space::Encoded => Column::Encoded,
    }
}

fn row_key(space: Space, key: &Bytes) -> Bytes {
    match space {
        Space::Plain => key.clone(),
        Space::Encoded => key::encode(key).into(),
    }
}

fn row_span(space: Space, span: &Span) -> Span {
    match space {
        Space::Plain => span.clone(),
        Space::Encoded => span.encoded(),
    }
}

/// The raw keys of a range at one moment.
struct Reader<'s> {
    source: &'s Budgeted,
    space: Space,
    /// Seconds since 1970.
    now: u64,
}

impl Reader<'_> {
    fn get(&self, key: &Bytes) -> Result<Option<RawValue>, Fault> {
        let row = self.source.rows.row(column(self.space), &row_key(self.space, key))?;
        self.source.spend(row.as_ref().map_or(0, Bytes::len))?;
        RawValue::live(row, self.now)
    }

    fn pair(&self, (key, row): (Bytes, Bytes)) -> Result<Option<(Bytes, Bytes)>, Fault> {
        let Some(live) = RawValue::live(Some(row), self.now)? else { return Ok(None) };
        let key = match self.space {
            Space::Plain => key,
            Space::Encoded => {
                key::decode(&key).ok_or_else(|| Fault("a raw key has an invalid encoding".to_owned()))?.0.into()
            }
        };
        Ok(Some((key, live.value)))
    }

    fn scan(&self, span: &Span, reverse: bool) -> impl Iterator<Item = Result<(Bytes, Bytes), Fault>> {
        let rows = self.source.rows.rows(column(self.space), &row_span(self.space, span), reverse);
        rows.filter_map(|row| row.and_then(|row| self.pair(row)).transpose())
    }

    fn read(&self, request: &Raw) -> Result<Response, Fault> {
        let mut pairs = Vec::new();
        match request {
            Raw::Get(keys) => {
                for key in keys {
                    pairs.extend(self.get(key)?.map(|live| (key.clone(), live.value)));
                }
            }
            Raw::Ttl(key) => {
                return Ok(Response::Ttl(
                    self.get(key)?.map(|live| live.expires.map_or(0, |second| second - self.now)),
                ));
            }
            Raw::Scan { spans, limit, reverse, keys_only } => {
                for pair in spans.iter().flat_map(|span| self.scan(span, *reverse).take(*limit as usize)) {
                    let (key, value) = pair.map(|(key, value)| (key, if *keys_only { Bytes::new() } else { value }))?;
                    self.source.spend(size_of::<(Bytes, Bytes)>() + key.len() + value.len())?;
                    pairs.push((key, value));
                }
            }
            Raw::Checksum(spans) => return self.checksum(spans).map(Response::Checksum),
            Raw::Put(_) | Raw::Delete(_) | Raw::DeleteSpan(_) | Raw::Swap { .. } => unreachable!("these are proposed"),
        }
        Ok(Response::Pairs(pairs))
    }

    fn checksum(&self, spans: &[Span]) -> Result<Checksum, Fault> {
        spans.iter().flat_map(|span| self.scan(span, false)).try_fold(Checksum::default(), |sum, pair| {
            let ((key, value), mut digest) = (pair?, CRC.digest());
            digest.update(&key);
            digest.update(&value);
            let bytes = sum.bytes + (key.len() + value.len()) as u64;
            Ok(Checksum { crc: sum.crc ^ digest.finalize(), pairs: sum.pairs + 1, bytes })
        })
    }
}

/// The key that stands for a request in the load of its range.
fn first_key(request: &Raw) -> Option<&Bytes> {
    match request {
        Raw::Get(keys) | Raw::Delete(keys) => keys.first(),
        Raw::Ttl(key) | Raw::Swap { put: RawPut { key, .. }, .. } => Some(key),
        Raw::Put(puts) => puts.first().map(|put| &put.key),
        Raw::Scan { spans, .. } | Raw::Checksum(spans) => spans.first().map(|span| &span.start),
        Raw::DeleteSpan(span) => Some(&span.start),
    }
}

fn prefetch(rows: &RangeRows, space: Space, request: &Raw) {
    let ask = |key: &Bytes, is_scan| rows.prefetch(column(space), &row_key(space, key), is_scan);
    match request {
        Raw::Get(keys) if keys.len() > 1 => keys.iter().take(KEYS_MAX).for_each(|key| ask(key, false)),
        Raw::Scan { spans, reverse: false, .. } => spans.iter().take(KEYS_MAX).for_each(|span| ask(&span.start, true)),
        _ => {}
    }
}

impl Core {
    pub(super) async fn raw(&self, context: &RequestContext, space: Space, request: &Raw) -> Result<Response, Error> {
        if context.leads {
            context.replica.state().load.count(|| first_key(request).map(|key| row_key(space, key)));
        }
        let lives_from = match request {
            Raw::Put(puts) if puts.iter().all(|put| put.ttl.is_none()) => 0,
            Raw::Put(_) | Raw::Swap { put: RawPut { ttl: Some(_), .. }, .. } => {
                self.start_of_lives_ms(context).await? / 1_000
            }
            _ => 0,
        };
        if let Some(mut command) = self.raw_command(context, space, request, lives_from)? {
            if !matches!(command, Command::Write(_)) {
                Box::pin(self.check_readable(context, &command)).await?;
            }
            if let Command::Swap { now, .. } = &mut command {
                let (_, expires) = self.rows(context, |record| record.usage.expires)?;
                *now = self.second_for(context, expires).await?;
            }
            if space == Space::Encoded && command.takes_space() {
                self.note_encoded_keys();
            }
            return self.propose(context, &command, None).await;
        }
        self.barrier(context).await?;
        let (rows, expires) = self.rows(context, |record| record.usage.expires)?;
        let now = self.second_for(context, expires).await?;
        let work = move |source: &Budgeted, request: &Raw| {
            if source.rows.view.may_block {
                prefetch(&source.rows, space, request);
            }
            Reader { source, space, now }.read(request)
        };
        self.read_rows(Budgeted::new(rows), context.deadline, request, work).await
    }

    /// Checks a request, and returns its command if it writes. A time to live begins at the second `lives_from`.
    fn raw_command(
        &self,
        context: &RequestContext,
        space: Space,
        request: &Raw,
        lives_from: u64,
    ) -> Result<Option<Command>, Error> {
        let column = column(space);
        let checked = |key: &Bytes| {
            let row = row_key(space, key);
            context.check_key(key, &row).map(|()| row)
        };
        let row = |RawPut { key, value, ttl }: &RawPut| {
            // Only whole seconds count, as in TiKV.
            let expires = ttl.map(|seconds| if seconds == 0 { DELETED } else { lives_from.saturating_add(seconds) });
            Ok::<_, Error>(Row {
                column,
                key: checked(key)?,
                value: RawValue { value: value.clone(), expires }.encode(),
            })
        };
        let size = |put: &RawPut| put.key.len() + put.value.len();
        Ok(Some(match request {
            Raw::Get(keys) => {
                check_count(keys.len())?;
                return keys.iter().try_for_each(|key| checked(key).map(drop)).map(|()| None);
            }
            Raw::Ttl(key) => return checked(key).map(|_| None),
            Raw::Scan { spans, .. } => return check_count(spans.len()).map(|()| None),
            Raw::Checksum(spans) => return check_apart(spans).map(|()| None),
            Raw::Put(puts) => {
                check_size(puts.iter().map(size).sum())?;
                self.check_quota(context)?;
                let changes = puts.iter().map(|put| row(put).map(|row| (column, row.key, Some(row.value))));
                Command::Write(changes.collect::<Result<_, _>>()?)
            }
            Raw::Delete(keys) => {
                check_size(keys.iter().map(Bytes::len).sum())?;
                Command::Write(keys.iter().map(|key| Ok((column, checked(key)?, None))).collect::<Result<_, Error>>()?)
            }
            Raw::DeleteSpan(span) => Command::Clear(vec![column], row_span(space, span)),
            Raw::Swap { put, expected } => {
                check_size(size(put))?;
                if put.ttl != Some(0) || !put.value.is_empty() {
                    self.check_quota(context)?;
                }
                Command::Swap { row: row(put)?, expected: expected.clone(), now: 0 }
            }
        }))
    }
}
