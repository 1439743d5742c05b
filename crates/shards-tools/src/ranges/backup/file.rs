//! The bytes of a backup file, as `docs/internals/formats/ranges-backup.md` describes them.

use std::io::{self, ErrorKind, Read, Write};

use bytes::{Buf as _, BufMut as _, Bytes};
pub use kontiki_shards::backup::Head;
use kontiki_shards::{Column, Keyspace, Row};
use kontiki_txn::Timestamp;

const MAGIC: &[u8; 16] = kontiki_cli::file_kinds::RANGES_MAGIC;
const FORMAT: u32 = 1;
/// The magic, the format and their checksum.
const HEADER_BYTES: usize = 24;
/// No frame is longer: a store sends about a megabyte of rows, and one more row at most.
const FRAME_BYTES_MAX: usize = 64 << 20;

const MOMENT: u8 = 1;
const KEYSPACE: u8 = 2;
const SETTING: u8 = 3;
const BOUND: u8 = 4;
const ROWS: u8 = 5;
const END: u8 = 6;

/// A column is stored as its place in this list.
const COLUMNS: [Column; 5] = [Column::Plain, Column::Encoded, Column::Lock, Column::Write, Column::Data];

/// The number of rows, and the bytes of their keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub rows: u64,
    pub bytes: u64,
}

impl Totals {
    pub fn of(rows: &[Row]) -> Totals {
        Totals { rows: rows.len() as u64, bytes: rows.iter().map(|row| (row.key.len() + row.value.len()) as u64).sum() }
    }

    fn add(&mut self, rows: &[Row]) {
        let more = Totals::of(rows);
        self.rows += more.rows;
        self.bytes += more.bytes;
    }
}

/// Why a file cannot be read as a backup. The messages follow the name of the file.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    #[error("is not a backup of a sharded store")]
    Foreign,
    #[error("has format version {0}, but this binary reads version {FORMAT}: use a newer version of kontiki")]
    Format(u32),
    #[error("is incomplete: it is truncated in the section that starts at byte {0}")]
    Truncated(u64),
    #[error("is corrupt in the section that starts at byte {0}: {1}")]
    Damaged(u64, &'static str),
}

pub struct Writer<W> {
    out: W,
    checksum: u32,
    totals: Totals,
}

impl<W: Write> Writer<W> {
    pub fn begin(mut out: W, head: &Head) -> io::Result<Writer<W>> {
        let header = [&MAGIC[..], &FORMAT.to_be_bytes()].concat();
        let checksum = crc32c::crc32c(&header);
        out.write_all(&[&header[..], &checksum.to_be_bytes()].concat())?;
        let mut writer = Writer { out, checksum, totals: Totals::default() };
        writer.frame(MOMENT, &[head.cluster, head.timestamp.0, head.safe_point.0].map(u64::to_be_bytes).concat())?;
        for keyspace in &head.keyspaces {
            writer.frame(KEYSPACE, &[&keyspace.id.to_be_bytes(), keyspace.name.as_bytes()].concat())?;
        }
        for (key, value) in &head.settings {
            let mut content = Vec::new();
            put_pair(&mut content, key, value);
            writer.frame(SETTING, &content)?;
        }
        head.bounds.iter().try_for_each(|bound| writer.frame(BOUND, bound))?;
        Ok(writer)
    }

    pub fn rows(&mut self, rows: &[Row]) -> io::Result<()> {
        let mut content = Vec::new();
        for row in rows {
            let column = COLUMNS.iter().position(|column| *column == row.column);
            content.put_u8(column.expect("the format has every column") as u8);
            put_pair(&mut content, &row.key, &row.value);
        }
        self.totals.add(rows);
        self.frame(ROWS, &content)
    }

    pub fn finish(mut self) -> io::Result<Totals> {
        self.frame(END, &[self.totals.rows, self.totals.bytes].map(u64::to_be_bytes).concat())?;
        self.out.flush()?;
        Ok(self.totals)
    }

    fn frame(&mut self, kind: u8, content: &[u8]) -> io::Result<()> {
        if content.len() > FRAME_BYTES_MAX {
            return Err(io::Error::other(
                "a store sent a batch of rows that exceeds the size limit of the backup format",
            ));
        }
        let start = [&[kind][..], &(content.len() as u32).to_be_bytes()].concat();
        self.checksum = crc32c::crc32c_append(crc32c::crc32c_append(self.checksum, &start), content);
        [&start[..], content, &self.checksum.to_be_bytes()].iter().try_for_each(|part| self.out.write_all(part))
    }
}

fn put_pair(content: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    for part in [key, value] {
        content.put_u32(part.len() as u32);
        content.put_slice(part);
    }
}

fn take_pair(content: &mut Bytes) -> Option<(Bytes, Bytes)> {
    let mut take = || {
        let length = content.try_get_u32().ok()? as usize;
        (length <= content.len()).then(|| content.split_to(length))
    };
    Some((take()?, take()?))
}

/// Exactly so many numbers.
fn numbers<const N: usize>(content: &[u8]) -> Option<[u64; N]> {
    let (numbers, []) = content.as_chunks::<8>() else { return None };
    Some(<[[u8; 8]; N]>::try_from(numbers).ok()?.map(u64::from_be_bytes))
}

pub struct Reader<R> {
    input: R,
    checksum: u32,
    totals: Totals,
    /// The frame that is looked at next, and its position in the file.
    frame: (u8, Bytes),
    position: u64,
}

impl<R: Read> Reader<R> {
    /// Reads everything before the rows.
    pub fn begin(mut input: R) -> Result<(Reader<R>, Head), Fault> {
        let mut header = Vec::new();
        input.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut header)?;
        if header.iter().zip(MAGIC).any(|(found, wanted)| found != wanted) {
            return Err(Fault::Foreign);
        }
        if header.len() < HEADER_BYTES {
            return Err(Fault::Truncated(0));
        }
        let mut fields = &header[MAGIC.len()..];
        let (format, checksum) = (fields.get_u32(), fields.get_u32());
        if checksum != crc32c::crc32c(&header[..HEADER_BYTES - 4]) {
            return Err(Fault::Damaged(0, "checksum mismatch"));
        }
        if format != FORMAT {
            return Err(Fault::Format(format));
        }
        let (totals, position) = (Totals::default(), HEADER_BYTES as u64);
        let mut reader = Reader { input, checksum, totals, frame: (0, Bytes::new()), position };
        reader.read_frame()?;
        let head = reader.head()?;
        Ok((reader, head))
    }

    fn head(&mut self) -> Result<Head, Fault> {
        let moment = numbers(&self.frame.1).filter(|_| self.frame.0 == MOMENT);
        let [cluster, timestamp, safe_point] = moment.ok_or_else(|| self.senseless())?;
        let mut head =
            Head { cluster, timestamp: Timestamp(timestamp), safe_point: Timestamp(safe_point), ..Head::default() };
        loop {
            self.advance()?;
            let (kind, mut content) = self.frame.clone();
            let taken = match kind {
                KEYSPACE => content.try_get_u32().ok().and_then(|id| {
                    head.keyspaces.push(Keyspace { id, name: String::from_utf8(content.to_vec()).ok()? });
                    Some(())
                }),
                SETTING => take_pair(&mut content).filter(|_| content.is_empty()).map(|pair| head.settings.push(pair)),
                BOUND => (!content.is_empty()).then(|| head.bounds.push(content)),
                _ => return Ok(head),
            };
            taken.ok_or_else(|| self.senseless())?;
        }
    }

    /// The next rows. `None` at the end of a file that is complete.
    pub fn rows(&mut self) -> Result<Option<Vec<Row>>, Fault> {
        let (kind, mut content) = self.frame.clone();
        if kind == END && numbers(&content) == Some([self.totals.rows, self.totals.bytes]) {
            let has_more = self.input.by_ref().take(1).read_to_end(&mut Vec::new())? > 0;
            return if has_more {
                Err(Fault::Damaged(self.position, "unexpected data after the end marker"))
            } else {
                Ok(None)
            };
        }
        if kind != ROWS {
            return Err(self.senseless());
        }
        let mut rows = Vec::new();
        while let Ok(column) = content.try_get_u8() {
            let row = COLUMNS.get(usize::from(column)).zip(take_pair(&mut content));
            let (column, (key, value)) = row.ok_or_else(|| self.senseless())?;
            rows.push(Row { column: *column, key, value });
        }
        self.totals.add(&rows);
        self.advance()?;
        Ok(Some(rows))
    }

    /// The rows so far.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// The checksum of everything so far.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    /// The bytes of the file that have been handled.
    pub fn position(&self) -> u64 {
        self.position
    }

    fn senseless(&self) -> Fault {
        Fault::Damaged(self.position, "invalid content")
    }

    fn advance(&mut self) -> Result<(), Fault> {
        self.position += self.frame.1.len() as u64 + 9;
        self.read_frame()
    }

    fn read_frame(&mut self) -> Result<(), Fault> {
        let mut start = [0; 5];
        self.fill(&mut start)?;
        let length = (&start[1..]).get_u32() as usize;
        if length > FRAME_BYTES_MAX {
            return Err(Fault::Damaged(self.position, "invalid length"));
        }
        let (mut content, mut stored) = (vec![0; length], [0; 4]);
        self.fill(&mut content)?;
        self.fill(&mut stored)?;
        self.checksum = crc32c::crc32c_append(crc32c::crc32c_append(self.checksum, &start), &content);
        if self.checksum != u32::from_be_bytes(stored) {
            return Err(Fault::Damaged(self.position, "checksum mismatch"));
        }
        self.frame = (start[0], content.into());
        Ok(())
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Fault> {
        self.input.read_exact(bytes).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => Fault::Truncated(self.position),
            _ => Fault::Io(error),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn example() -> (Head, Vec<Vec<Row>>, Vec<u8>) {
        let head = Head {
            cluster: 7,
            timestamp: Timestamp(9),
            safe_point: Timestamp(8),
            keyspaces: vec![Keyspace { id: 1, name: "shop".to_owned() }],
            settings: vec![("name".into(), "".into())],
            bounds: vec!["m".into()],
        };
        let rows = Column::ALL.map(|column| vec![Row { column, key: "k".into(), value: "v".into() }]).to_vec();
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(&mut bytes, &head).unwrap();
        rows.iter().for_each(|rows| writer.rows(rows).unwrap());
        assert_eq!(writer.finish().unwrap(), Totals { rows: 5, bytes: 10 });
        (head, rows, bytes)
    }

    fn read(bytes: &[u8]) -> Result<(Head, Vec<Vec<Row>>), Fault> {
        let (mut reader, head) = Reader::begin(bytes)?;
        Ok((head, std::iter::from_fn(|| reader.rows().transpose()).collect::<Result<_, _>>()?))
    }

    #[test]
    fn a_file_is_read_as_it_was_written() {
        let (head, rows, bytes) = example();
        assert_eq!(read(&bytes).unwrap(), (head, rows));
        assert_eq!(
            (bytes.len(), &bytes[bytes.len() - 4..]),
            (230, &0xad37_ea18_u32.to_be_bytes()[..]),
            "format 1 must not change"
        );
    }

    #[test]
    fn every_cut_and_every_wrong_bit_is_noticed() {
        let (_, _, bytes) = example();
        for length in 0..bytes.len() {
            assert!(matches!(read(&bytes[..length]), Err(Fault::Truncated(_))), "cut at {length}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut wrong = bytes.clone();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&wrong).is_err(), "bit {bit}");
        }
        assert!(read(&[&bytes[..], b"\0"].concat()).is_err());
        let (rows, end) = (bytes.len() - 25 - 40, bytes.len() - 25);
        let swapped = [&bytes[..rows], &bytes[rows + 20..end], &bytes[rows..rows + 20], &bytes[end..]].concat();
        assert!(matches!(read(&swapped), Err(Fault::Damaged(at, _)) if at == rows as u64));
    }

    #[test]
    fn another_format_is_not_called_damage() {
        let header = [&MAGIC[..], &2u32.to_be_bytes()].concat();
        let header = [&header[..], &crc32c::crc32c(&header).to_be_bytes()].concat();
        assert!(matches!(read(&header), Err(Fault::Format(2))));
        assert!(matches!(read(b"kontiki-snapshot"), Err(Fault::Foreign)));
    }
}
