//! Damages one kind of row in a sound state. The check must name exactly what is then wrong.

use redb::{ReadableTable, WriteTransaction};

use super::*;
use crate::rows::change::put_links;
use crate::rows::key;
use crate::rows::large_value::logged_key;
use crate::rows::place::{ChainTip, Links};
use crate::rows::record::{Head, put_metadata};
use crate::rows::segment::SegmentUsage;

/// The rows of a state file, to be changed without the machine, as a bug might do.
struct Rows<'t>(&'t WriteTransaction);

impl Rows<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Vec<u8> {
        let table = self.0.open_table(table.definition()).unwrap();
        table.get(key).unwrap().unwrap().value().to_vec()
    }

    fn put(&self, table: Table, key: &[u8], row: &[u8]) {
        self.0.open_table(table.definition()).unwrap().insert(key, row).unwrap();
    }

    fn remove(&self, table: Table, key: &[u8]) {
        assert!(self.0.open_table(table.definition()).unwrap().remove(key).unwrap().is_some());
    }

    fn change(&self, table: Table, key: &[u8], change: impl FnOnce(&mut Vec<u8>)) {
        let mut row = self.get(table, key);
        change(&mut row);
        self.put(table, key, &row);
    }

    /// Writes the head of a key without a value. `lease` is that of the newest version.
    fn put_head(&self, key: &[u8], newest: i64, (created, version, lease): (i64, i64, i64), value: &[u8]) {
        let (mut metadata, mut head) = (Vec::new(), Vec::new());
        put_metadata(&mut metadata, newest, created, version, lease);
        Head::put(&mut head, ChainTip::begin((newest, 0)), &metadata, value, false);
        self.put(Table::Keys, &key::prefix(key), &head);
    }

    /// Writes a version with the value `v` and without links.
    fn put_version(&self, key: &[u8], main: i64, created: i64, version: i64) {
        let mut row = Vec::new();
        put_links(&mut row, (main, 0), Links::default(), key);
        put_metadata(&mut row, main, created, version, 0);
        row.push(b'v');
        self.put(Table::Revisions, &key::revision(main, 0), &row);
    }
}

/// The result of the check after a change.
fn check_after(machine: &Machine, change: impl FnOnce(&Rows<'_>)) -> Result<StateReport, KvError> {
    let disk = machine.disk.after_crash();
    let database = redb::Builder::new().create_with_backend(seal_blocks(disk.clone(), 0).unwrap());
    let database = database.unwrap();
    let mut transaction = database.begin_write().unwrap();
    transaction.set_quick_repair(true);
    change(&Rows(&transaction));
    transaction.commit().unwrap();
    drop(database);
    check_state(KeptSegments::of(disk.log.clone()), disk, &mut |_, _| ())
}

const SIZE: &str = "the size accounting is corrupt: ";
const UNLINKED: &str = "the key history is corrupt: some versions are not linked to any key, or some links point to \
    missing versions";

/// What the check finds after a change, except for the size of all rows, which mostly differs too.
fn findings(machine: &Machine, change: impl FnOnce(&Rows<'_>)) -> Vec<String> {
    let report = check_after(machine, change).unwrap();
    report.findings.into_iter().filter(|finding| !finding.starts_with(SIZE)).collect()
}

/// Changes, and what the check finds after each.
type Cases<'c> = &'c [(fn(&Rows<'_>), &'c [&'c str])];

fn expect(machine: &Machine, cases: Cases<'_>) {
    assert_eq!(check_after(machine, |_| ()).unwrap().findings, [] as [String; 0]);
    for (number, (change, expected)) in cases.iter().enumerate() {
        assert_eq!(findings(machine, change), *expected, "case {number}");
    }
}

/// `a` has versions at revisions 2 to 9. `b` is attached to lease 7 at 10, and `c` has a large value at 11. `d` was put
/// at 12 and deleted at 13.
fn young() -> Machine {
    let mut machine = Machine::new();
    machine.must(&Command::LeaseGrant { id: 7, ttl: 10 });
    (2..10).for_each(|n| machine.put("a", &format!("{n}")));
    machine.must(&put_leased("b", 7));
    machine.put("c", &"c".repeat(250));
    machine.put("d", "4");
    machine.must(&delete("d", ""));
    machine.checkpoint();
    machine
}

#[test]
fn a_report_counts_what_the_file_has() {
    let mut machine = young();
    machine.must(&Command::MemberAttributes(Member { id: 3, name: "three".into(), ..Member::default() }));
    machine.must(&Command::Alarm { raise: true, member: 3, alarm: Alarm::NoSpace });
    machine.checkpoint();
    let report = check_file(machine.disk.after_crash());
    let rows = [
        ("keys", 4),
        ("revisions", 12),
        ("values", 2),
        ("segments", 0),
        ("leases", 1),
        ("lease_keys", 1),
        ("members", 1),
        ("alarms", 1),
        ("cluster", 0),
        ("standings", 0),
        ("fences", 1),
        ("auth", 0),
        ("auth_users", 0),
        ("auth_roles", 0),
        ("auth_tokens", 0),
        ("meta", 3),
    ];
    assert_eq!(report.rows, rows);
    assert_eq!((report.keys, report.leases), (3, 1));
    assert_eq!(report.bytes, machine.kv.snapshot().row_bytes());
    assert_eq!(report.file_bytes, machine.disk.image().len() as u64);
}

#[test]
fn heads_and_fences_that_disagree_are_named() {
    expect(
        &young(),
        &[
            (
                |rows| rows.put(Table::Keys, b"zz", &rows.get(Table::Keys, &key::prefix(b"d"))),
                &["a row in table `keys` has a malformed key: [122, 122]", UNLINKED],
            ),
            // Another value, and another lease, than the newest version has.
            (
                |rows| rows.change(Table::Keys, &key::prefix(b"a"), |head| *head.last_mut().unwrap() += 1),
                &["the history of key a is corrupt: the version at revision 9 is missing"],
            ),
            (
                |rows| rows.put_head(b"b", 10, (10, 1, 0), b"v"),
                &[
                    "the history of key b is corrupt: the version at revision 10 is missing",
                    "the lease index is corrupt: key b is listed under lease 7 but is not attached to it",
                ],
            ),
            (
                |rows| rows.remove(Table::Keys, &key::prefix(b"c")),
                &[
                    "the key count index is corrupt: the count for the range that starts at key  is too high by 1",
                    "the key index is corrupt: the version of key c at revision 11 cannot be reached from the index",
                    UNLINKED,
                ],
            ),
            (
                |rows| rows.remove(Table::Keys, &key::prefix(b"d")),
                &[
                    "the key index is corrupt: the version of key d at revision 12 cannot be reached from the index",
                    "the key index is corrupt: the version of key d at revision 13 cannot be reached from the index",
                    UNLINKED,
                ],
            ),
            (
                |rows| rows.put_head(b"a", 8, (2, 7, 0), b"8"),
                &[
                    "the key index is corrupt: the version of key a at revision 9 cannot be reached from the index",
                    UNLINKED,
                ],
            ),
            (
                |rows| rows.remove(Table::Fences, b""),
                &[
                    "the key count index is corrupt: it does not count key a",
                    "the key count index is corrupt: it does not count key b",
                    "the key count index is corrupt: it does not count key c",
                ],
            ),
            (
                |rows| rows.put(Table::Fences, b"", &2_u32.to_be_bytes()),
                &["the key count index is corrupt: it does not count key c"],
            ),
            (
                |rows| rows.put(Table::Fences, b"z", &5_u32.to_be_bytes()),
                &["the key count index is corrupt: the count for the range that starts at key z is too high by 5"],
            ),
            (
                |rows| rows.put(Table::Fences, b"b", &2_u32.to_be_bytes()),
                &["the key count index is corrupt: the count for the range that starts at key  is too high by 2"],
            ),
        ],
    );
}

#[test]
fn versions_that_are_missing_or_impossible_are_named() {
    expect(
        &young(),
        &[
            (
                |rows| rows.remove(Table::Revisions, &key::revision(10, 0)),
                &["the history of key b is corrupt: the version at revision 10 is missing", UNLINKED],
            ),
            (|rows| rows.remove(Table::Revisions, &key::revision(4, 0)), &[UNLINKED]),
            // Two later versions have links that skip those between.
            (
                |rows| rows.remove(Table::Revisions, &key::revision(5, 0)),
                &[
                    "the history of key a is corrupt: the version at revision 5 is missing",
                    "the history of key a is corrupt: the version at revision 5 is missing",
                    UNLINKED,
                ],
            ),
            // These links now lead to a version of another key.
            (
                |rows| rows.put_version(b"b", 5, 5, 1),
                &[
                    "the history of key a is corrupt: the version at revision 5 is missing",
                    "the history of key a is corrupt: the version at revision 5 is missing",
                    UNLINKED,
                ],
            ),
            (
                |rows| rows.put_version(b"a", 14, 2, 9),
                &[
                    "key a has a version at revision 14, which is later than the current revision",
                    "the key index is corrupt: the version of key a at revision 14 cannot be reached from the index",
                    UNLINKED,
                ],
            ),
            (|rows| rows.put_version(b"d", 12, 12, 0), &["key d has invalid metadata at revision 12"]),
            (|rows| rows.put_version(b"d", 12, 0, 1), &["key d has invalid metadata at revision 12"]),
        ],
    );
}

#[test]
fn values_that_are_incomplete_or_left_over_are_named() {
    expect(
        &young(),
        &[
            (
                |rows| rows.remove(Table::Values, &0_u64.to_be_bytes()),
                &[
                    "the value of key c at revision 11 is incomplete",
                    "table `values` is corrupt: the number of pages that it stores (1) differs from the number that \
                     key versions reference (3)",
                ],
            ),
            (
                |rows| rows.put(Table::Values, &9_u64.to_be_bytes(), b"nobody's"),
                &["table `values` is corrupt: the number of pages that it stores (4) differs from the number that \
                     key versions reference (3)"],
            ),
        ],
    );
}

#[test]
fn leases_and_their_keys_that_disagree_are_named() {
    expect(
        &young(),
        &[
            (
                |rows| rows.remove(Table::Leases, &key::lease(7)),
                &["the lease index is corrupt: key b is listed under lease 7, which does not exist"],
            ),
            (
                |rows| rows.remove(Table::LeaseKeys, &key::lease_key(7, b"b")),
                &["the lease index is corrupt: key b is missing from its lease's key list"],
            ),
            (
                |rows| rows.put(Table::LeaseKeys, &key::lease_key(7, b"a"), b""),
                &["the lease index is corrupt: key a is listed under lease 7 but is not attached to it"],
            ),
            (
                |rows| rows.put(Table::LeaseKeys, &key::lease_key(7, b"none"), b""),
                &["the lease index is corrupt: key none is listed under lease 7 but is not attached to it"],
            ),
            (
                |rows| rows.put(Table::LeaseKeys, &key::lease_key(0, b"d"), b""),
                &[
                    "the lease index is corrupt: key d is listed under lease 0, which does not exist",
                    "the lease index is corrupt: key d is listed under lease 0 but is not attached to it",
                ],
            ),
        ],
    );
}

/// History up to revision 6 is removed. What is left: `x` has versions at 3 and 8, and `y`, which was deleted at 5, at
/// 7. `z` has versions at 6 and 9.
fn swept() -> Machine {
    let mut machine = Machine::new();
    machine.put("x", "2");
    machine.put("x", "3");
    machine.put("y", "4");
    machine.must(&delete("y", ""));
    machine.put("z", "6");
    machine.compact();
    machine.put("y", "7");
    machine.put("x", "8");
    machine.put("z", "9");
    while machine.kv.reader().swept() < 6 {
        let done = machine.kv.begin_sweep(Bytes::new()).unwrap().run().unwrap();
        drop(machine.kv.finish_checkpoint(done));
    }
    machine
}

#[test]
fn versions_that_compaction_keeps_must_exist() {
    let machine = swept();
    assert_eq!(machine.rows("revisions"), 5);
    expect(
        &machine,
        &[
            (
                |rows| rows.remove(Table::Revisions, &key::revision(3, 0)),
                &["the history of key x is corrupt: the version at revision 3 is missing"],
            ),
            (
                |rows| rows.remove(Table::Revisions, &key::revision(6, 0)),
                &["the history of key z is corrupt: the version at revision 6 is missing"],
            ),
            (|rows| rows.put_version(b"x", 2, 2, 1), &[UNLINKED]),
        ],
    );
}

/// A machine whose large values are in two segments of the log.
fn logged() -> Machine {
    let mut machine = Machine::with_log();
    (0..8).for_each(|n| machine.put(&format!("k{n}"), &format!("{n}").repeat(150)));
    machine.checkpoint();
    machine
}

#[test]
fn log_segments_that_disagree_with_the_values_are_named() {
    let machine = logged();
    assert_eq!((machine.rows("segments"), machine.rows("values")), (2, 8));
    expect(
        &machine,
        &[
            (
                |rows| rows.remove(Table::Segments, &2_u64.to_be_bytes()),
                &["the segment table is corrupt: log segment 2 holds large values but is not listed as retained"],
            ),
            (
                |rows| {
                    let key = 1_u64.to_be_bytes();
                    let (_, usage) = SegmentUsage::of(&key, &rows.get(Table::Segments, &key)).unwrap();
                    rows.put(Table::Segments, &key, &SegmentUsage { live: usage.live + 1, ..usage }.encode());
                },
                &["the segment table is corrupt: it records 601 bytes in use in log segment 1, but the values in \
                     that segment total 600 bytes"],
            ),
            (
                |rows| rows.remove(Table::Values, &logged_key(0)),
                &[
                    "the value of key k0 at revision 2 is incomplete",
                    "table `values` is corrupt: the number of pages that it stores (14) differs from the number that \
                     key versions reference (16)",
                    "the segment table is corrupt: it records 600 bytes in use in log segment 1, but the values in \
                     that segment total 450 bytes",
                ],
            ),
        ],
    );
}

#[test]
fn rows_that_cannot_be_read_are_damage() {
    let machine = young();
    let id = 3_u64.to_be_bytes();
    let cases: [(Table, &[u8], &[u8]); 17] = [
        (Table::Keys, b"e\0\x01", b""),
        (Table::Revisions, b"short", b""),
        (Table::Revisions, &key::revision(14, 0), b""),
        (Table::Values, b"short", b""),
        (Table::Values, &[1; 9], b""),
        (Table::Values, &[2; 9], b""),
        (Table::Segments, &id, b""),
        (Table::Segments, &id, &[0; 33]),
        (Table::Leases, b"short", &[0; 8]),
        (Table::Leases, &key::lease(8), b""),
        (Table::LeaseKeys, b"short", b""),
        (Table::Members, &id, b""),
        (Table::Alarms, b"short", b""),
        (Table::Cluster, b"other", b""),
        (Table::Standings, b"short", &[1]),
        (Table::Standings, &id, &[3]),
        (Table::Fences, b"b", b""),
    ];
    for (table, row_key, row) in cases {
        let error = check_after(&machine, |rows| rows.put(table, row_key, row)).unwrap_err();
        assert!(matches!(error, KvError::Damaged { table: of, .. } if of == table), "{row_key:?}: {error}");
    }
}

#[test]
fn the_size_of_all_rows_must_be_the_recorded_one() {
    let machine = young();
    let recorded = machine.kv.snapshot().row_bytes();
    let size =
        |found| format!("{SIZE}the checkpoint records {recorded} bytes of data, but the tables contain {found} bytes");
    let report = check_after(&machine, |rows| rows.put(Table::Leases, &key::lease(9), &[0; 8])).unwrap();
    assert_eq!(report.findings, [size(recorded + 16)]);
    assert_eq!(report.bytes, recorded + 16);
}

#[test]
fn only_a_hundred_findings_are_described() {
    let machine = young();
    for (count, more) in
        [(49, None), (50, Some("additional findings not shown: 1")), (60, Some("additional findings not shown: 21"))]
    {
        // Two findings for each row, and one because of their size.
        let report = check_after(&machine, |rows| {
            (0..count).for_each(|n| rows.put(Table::LeaseKeys, &key::lease_key(n + 100, b"a"), b""));
        });
        let findings = report.unwrap().findings;
        assert_eq!(findings.len(), if more.is_some() { 101 } else { 99 });
        assert_eq!(findings.last().filter(|_| more.is_some()).map(String::as_str), more);
    }
}
