//! The bytes of the rows, as docs/internals/formats/txn.md describes them. Stored data depends on them.

use bytes::Bytes;
use kontiki_txn::*;

use crate::range::*;

const KEY: &[u8] = b"a\0\0\0\0\0\0\0\xf8";

fn stamped(at: u8) -> Vec<u8> {
    [KEY, &[0xff; 7], &[!at]].concat()
}

fn row(range: &Range, column: Column, key: &[u8]) -> Vec<u8> {
    range.rows.get(column, key).unwrap().unwrap().into()
}

#[test]
fn keys_keep_their_order_and_can_be_decoded() {
    assert_eq!(key::encode(b"a"), KEY);
    assert_eq!(key::encode(b"12345678"), b"12345678\xff\0\0\0\0\0\0\0\0\xf7");
    let keys: [&[u8]; 6] = [b"", b"\0", b"1234567", b"1234567\0", b"12345678\0", b"\xff"];
    assert!(keys.map(key::encode).is_sorted());
    for key in keys {
        assert_eq!(key::decode(&[&key::encode(key), &b"rest"[..]].concat()), Some((key.to_vec(), &b"rest"[..])));
    }
    assert_eq!([key::decode(b"a\0\0\0\0\0\0\x01\xf8"), key::decode(b"a\0\0\0\0\0\0\0\x01")], [None, None]);
}

#[test]
fn rows_have_these_bytes() {
    let mut range = Range::default();
    let secondaries = Some(keys(&["b"]));
    range.prewrite(Prewrite {
        ttl: 300,
        size: 2,
        for_update: Some(ts(11)),
        secondaries,
        ..prewrite(10, &[("a", "v")])
    });
    assert_eq!(row(&range, Column::Lock, KEY), [0, 10, 1, b'a', 0xac, 2, 2, 1, 11, 12, 1, 1, 1, b'b', 1, 1, b'v']);
    range.commit("a", 10, 12);
    assert_eq!(row(&range, Column::Write, &stamped(12)), [0, 10, 0, 1, 1, b'v']);

    range.set("a", &"v".repeat(256), 20, 21);
    assert_eq!(row(&range, Column::Write, &stamped(21)), [0, 20, 0, 0]);
    assert_eq!(row(&range, Column::Data, &stamped(20)), [b'v'; 256]);
    range.set("a", "", 30, 31);
    assert_eq!(row(&range, Column::Write, &stamped(31)), [1, 30, 0, 0]);
    range.prewrite(with_kind(MutationKind::Lock, prewrite(40, &[("a", "")])));
    assert_eq!(row(&range, Column::Lock, KEY), [2, 40, 1, b'a', 100, 0, 0, 0, 0, 0]);
    range.roll_back("a", 40);
    assert_eq!(row(&range, Column::Write, &stamped(40)), [4, 40, 1, 0]);
    let keys = vec![(bytes("a"), false)];
    range.write(Write::Acquire(Acquire { keys, start: ts(50), for_update: ts(51), ..Acquire::default() }));
    assert_eq!(row(&range, Column::Lock, KEY), [3, 50, 0, 0, 0, 1, 51, 0, 0, 0]);
}

#[test]
fn a_damaged_row_is_a_fault() {
    let rows: [(Column, Vec<u8>, &[u8]); 6] = [
        (Column::Lock, KEY.into(), &[0, 10]),
        (Column::Write, stamped(5), &[9, 1, 0, 0]),
        (Column::Write, stamped(5), &[1, 1, 0, 0, 0]),
        (Column::Write, stamped(5), &[0, 1, 0, 0]),
        (Column::Write, b"short".into(), &[1, 1, 0, 0]),
        (Column::Write, b"no encoded key at all".into(), &[1, 1, 0, 0]),
    ];
    for (column, key, content) in rows {
        let mut rows = Memory::default();
        rows.apply(vec![Change { column, key: key.into(), value: Some(Bytes::from_static(content)) }]);
        let (start, end) = (Bytes::new(), Bytes::new());
        let scan = Read::Scan { start, end, limit: 9, reverse: false, keys_only: false, view: view(9) };
        assert!(read(&rows, &scan, Timestamp::ZERO).is_err(), "{rows:?}");
    }
}
