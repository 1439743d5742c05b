//! Arbitrary bytes: every decoder returns an error, and none panics.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::apply::lease;
use crate::file::base::Mark;
use crate::request::codec::decode_member;
use crate::rows::change::Change;
use crate::rows::segment::{LogPointer, SegmentUsage};
use crate::rows::{key, large_value, record};
use crate::whole::piece::{Piece, Totals};

fn sink() -> SnapshotSink {
    SnapshotSink::create(Disk::default(), 3).unwrap()
}

/// A piece with the right checksum for any content.
fn sealed_piece(content: &[u8]) -> Bytes {
    [content, &crc32c::crc32c(content).to_be_bytes()].concat().into()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn rows_of_arbitrary_bytes(row_key in vec(any::<u8>(), 0..40), row in vec(any::<u8>(), 0..60), main: i64) {
        let _ = record::decode(main, 0, &row, |_| Ok(Bytes::new()));
        let _ = record::Head::decode(&row);
        let _ = key::split_revision(&row_key);
        let _ = key::split_lease(Table::Leases, &row_key);
        let _ = key::user_key(&row_key);
        let _ = Change::decode((main, 0), &row);
        let _ = lease::LeaseRow::decode(&row);
        let _ = decode_member(&Bytes::from(row.clone()));
        prop_assert!(Mark::decode(&row).is_none_or(|_| row.len() == 56));
    }

    #[test]
    fn pieces_of_arbitrary_bytes(kind in 0_u8..4, content in vec(any::<u8>(), 0..200), end: bool) {
        let mut sink = sink();
        let piece = sealed_piece(&[&[kind][..], &content].concat());
        let last = sealed_piece(&[2, 0, 0, 0, 0, 0]);
        let written = sink.write(&piece).and_then(|()| if end { sink.write(&last) } else { Ok(()) });
        let refused = written.and_then(|()| sink.finish());
        prop_assert!(matches!(refused, Err(KvError::Snapshot { .. })), "{refused:?}");
    }

    #[test]
    fn a_piece_with_a_changed_byte_is_refused(at: prop::sample::Index, flip in 1_u8.., piece: prop::sample::Index) {
        let machine = super::inspecting::furnished();
        let mut source = machine.kv.snapshot();
        let mut pieces: Vec<Bytes> = std::iter::from_fn(|| source.next_rows(3_000).unwrap()).collect();
        let changed = piece.index(pieces.len());
        let mut bytes = pieces[changed].to_vec();
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        pieces[changed] = bytes.into();
        let mut sink = sink();
        let result = pieces.iter().try_for_each(|piece| sink.write(piece));
        prop_assert!(matches!(result, Err(KvError::Snapshot { .. })), "{result:?}");
    }
}

/// As from a member with a faulty program: every checksum is right, but the rows are not.
#[test]
fn a_snapshot_with_wrong_rows_does_not_become_a_state() {
    let rows = |rows: &[(Table, &[u8], &[u8])]| {
        let mut content = vec![1];
        for (table, key, value) in rows {
            content.push(*table as u8);
            crate::wire::put_bytes(&mut content, key);
            crate::wire::put_bytes(&mut content, value);
        }
        let mut end = vec![2, rows.len() as u8];
        end.extend_from_slice(&crc32c::crc32c(&content[1..]).to_be_bytes());
        [sealed_piece(&content), sealed_piece(&end)]
    };
    let (none, mark): ([u8; 0], _) = ([], (Table::Meta, &b"mark"[..], &[0; 56][..]));
    for nonsense in [
        rows(&[(Table::Keys, b"b", b""), (Table::Keys, b"a", b"")]),
        rows(&[(Table::Keys, b"a", b"\xff")]),
        rows(&[(Table::Fences, b"a", b"short"), mark]),
        rows(&[(Table::Alarms, b"a", &none), mark]),
        rows(&[(Table::Meta, b"mark", &[0; 55])]),
        rows(&[(Table::Meta, b"format", &[0; 4]), mark]),
    ] {
        let disk = Disk::default();
        let mut sink = SnapshotSink::create(disk.clone(), 3).unwrap();
        let received = nonsense.iter().try_for_each(|piece| sink.write(piece)).and_then(|()| sink.finish());
        let opened = received.and_then(|()| Kv::open(disk, Options::default()).map(|_| ()));
        assert!(opened.is_err());
    }
}

/// Restores a snapshot that has valid checksums, this mark, and at most one other row.
fn restored(mark: [i64; 7], row: Option<(Table, &[u8], &[u8])>) -> Result<Disk, KvError> {
    let mark = mark.map(i64::to_be_bytes).concat();
    let mut piece = Piece::new(usize::MAX);
    for (table, key, value) in row.into_iter().chain([(Table::Meta, &b"mark"[..], &mark[..])]) {
        piece.add(table, key, value);
    }
    piece.add(Table::Meta, b"format", &kontiki_checksummed_file::FORMAT.to_be_bytes());

    let disk = Disk::default();
    let mut sink = SnapshotSink::create(disk.clone(), 3)?;
    let mut totals = Totals::default();
    sink.write(&piece.finish(&mut totals))?;
    sink.write(&Piece::new(0).finish(&mut totals))?;
    sink.finish()?;
    Ok(disk)
}

/// Index, term, revision, compacted revision, swept revision, bytes and digest.
const POSSIBLE_MARK: [i64; 7] = [1, 1, 2, -1, 0, 0, 0];

#[test]
fn a_snapshot_whose_counters_would_overflow_is_rejected() {
    let disk = restored(POSSIBLE_MARK, None).unwrap();
    for (field, number) in [(0, -1), (1, -1), (2, i64::MIN), (3, -2), (4, i64::MIN), (5, -1)] {
        let mut mark = POSSIBLE_MARK;
        mark[field] = number;
        assert!(matches!(restored(mark, None), Err(KvError::Snapshot { .. })), "{mark:?}");
    }
    // A restore that bumps the revision leaves room for later writes.
    refound(disk.clone(), &Refounding { bump_revision: u64::MAX, ..Refounding::default() }).unwrap();
    assert_eq!(Kv::open(disk, Options::default()).unwrap().revision(), i64::MAX - (1 << 48));
}

#[test]
fn a_state_that_a_release_has_bumped_to_the_highest_revision_can_be_read() {
    let disk = restored([1, 1, i64::MAX, i64::MAX, 0, 0, 0], None).unwrap();
    let kv = Kv::open(disk, Options::default()).unwrap();
    assert_eq!(kv.revision(), i64::MAX);
    assert!(kv.reader().events(i64::MAX, 1, 1).unwrap().events.is_empty());
}

#[test]
fn a_row_with_an_impossible_number_is_corrupt() {
    let deletion_of_key = b"\0\x01k\x01";
    let endless_value = LogPointer { segment: 1, offset: 0, bytes: u64::MAX, checksum: 0 }.encode();
    let endless_segment = SegmentUsage { length: u64::MAX, ..SegmentUsage::default() }.encode();
    let rows: [(Table, &[u8], &[u8]); 3] = [
        (Table::Revisions, &key::revision(i64::MIN, 0), deletion_of_key),
        (Table::Values, &large_value::logged_key(0), &endless_value),
        (Table::Segments, &1_u64.to_be_bytes(), &endless_segment),
    ];
    for row in rows {
        let disk = restored(POSSIBLE_MARK, Some(row)).unwrap();
        let checked = check_state(KeptSegments::none(), disk, &mut |_, _| ());
        assert!(matches!(checked, Err(KvError::Damaged { table, .. }) if table == row.0), "{checked:?}");
    }
}

/// A log whose segments are all empty. It fails the test if it is asked to fill a large buffer.
#[derive(Debug)]
struct EmptySegments;

impl ValueLog for EmptySegments {
    fn kept(&self) -> io::Result<Vec<u64>> {
        Ok(Vec::new())
    }

    fn keep(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, _: u64, _: u64, out: &mut [u8]) -> io::Result<()> {
        assert!(out.len() < 1 << 20, "{} bytes were allocated", out.len());
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    fn release(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn no_memory_is_allocated_for_a_value_beyond_the_end_of_its_segment() {
    let value = LogPointer { segment: 1, offset: 0, bytes: 1 << 30, checksum: 0 };
    assert!(matches!(KeptSegments::of(EmptySegments).read(value), Err(KvError::Segment { segment: 1, .. })));
}
