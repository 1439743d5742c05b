//! The sorted tables of the sharded store, and their manifest.
//!
//! The parts of an input are the manifest, followed by the table files 1, 2, and so on. An empty part is a missing file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_lsm::{Effort, Error, Options, Span, Tree, Version};
use kontiki_world::data_dir::read_file;
use kontiki_world::{Disk, SimDisk};

use crate::input;
use crate::memory::{self, MIB};

const MANIFEST: &str = "/tree/manifest";
const TABLES: &str = "/tree/tables";
const FILES_MAX: usize = 12;
const COMPACTION_STEPS: usize = 3;
const NEW_KEY: &[u8] = b"k-new";

type Rows = Vec<(Bytes, Bytes)>;

fn options() -> Options {
    Options {
        manifest: MANIFEST.into(),
        tables: TABLES.into(),
        partition_bytes: 1024,
        cache_bytes: 64 << 10,
        mirrored_before: Bytes::from("b"),
        salt: 1,
    }
}

fn new_disk() -> SimDisk {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new(TABLES)).unwrap();
    disk
}

fn table_path(number: usize) -> PathBuf {
    Path::new(TABLES).join(format!("{number:010}.table"))
}

pub fn check(input: &[u8]) {
    let disk = new_disk();
    let parts = input::split(input);
    input::store(&disk, Path::new(MANIFEST), &[parts[0], &[0; 64]].concat());
    for (number, file) in parts.iter().enumerate().skip(1).take(FILES_MAX) {
        if !file.is_empty() {
            input::store(&disk, &table_path(number), file);
        }
    }
    // LZ4 expands data by a factor of up to 255.
    memory::at_most(8 * MIB + 4096 * input.len(), || {
        let Ok(mut tree) = Tree::open(Arc::new(disk), options()) else { return };
        let before = check_reads(tree.version());
        tree.scrub(u64::MAX);
        if before.is_err() {
            tree.version().damage().iter().for_each(|damage| tree.version().abandon(damage));
        }
        rewrite(&mut tree).expect("corrupt tables do not stop writes");
        if let Ok(before) = before {
            let after = scan(tree.version(), false).expect("rows stay readable");
            // Rows may disappear, because the manifest can list their keys as discarded.
            assert!(after.iter().all(|row| row.0 == NEW_KEY || before.contains(row)), "compaction invents no rows");
        }
    });
}

fn scan(version: &Version, reverse: bool) -> Result<Rows, Error> {
    version.scan(Span { start: Vec::new(), end: vec![0xff; 4] }, reverse, true).collect()
}

fn check_reads(version: &Version) -> Result<Rows, Error> {
    for key in [&b"a01"[..], b"k00", b"k07", b"k21", b"z"] {
        version.prefetch(key, false);
        let _ = version.get(key);
    }
    let backward = scan(version, true);
    let forward = scan(version, false)?;
    assert!(forward.is_sorted_by(|one, next| one.0 < next.0), "keys are strictly ascending");
    assert!(backward?.iter().rev().eq(&forward), "both directions return the same rows");
    Ok(forward)
}

fn rewrite(tree: &mut Tree) -> Result<(), Error> {
    let mut flush = tree.flush(&[Span { start: b"k10".to_vec(), end: b"k13".to_vec() }]);
    flush.add(NEW_KEY, Some(b"new"))?;
    flush.add(b"k02", None)?;
    flush.commit(Bytes::new())?;
    for _ in 0..COMPACTION_STEPS {
        tree.compact(Effort::Idle)?;
    }
    Ok(())
}

pub fn seeds() -> Vec<Vec<u8>> {
    let disk = new_disk();
    let mut tree = Tree::create(Arc::new(disk.clone()), options()).unwrap();
    let row = |prefix: &str, number: u32, value: Option<String>| (format!("{prefix}{number:02}"), value);
    // Values that do not compress leave their blocks in plain form, which is easier to mutate.
    let distinct = |number: u32| Some(format!("{:08x}", (number + 1).wrapping_mul(0x9e37_79b9)));
    let flushes = [
        vec![row("k", 0, distinct(0)), row("k", 30, distinct(1))],
        (1..25).map(|number| row("k", number, distinct(number))).collect(),
        vec![row("a", 1, distinct(1)), row("k", 7, None), row("k", 8, Some("v".repeat(200)))],
        vec![row("k", 9, distinct(2))],
    ];
    let mut seeds = Vec::new();
    for rows in flushes {
        let mut flush = tree.flush(&[]);
        for (key, value) in &rows {
            flush.add(key.as_bytes(), value.as_deref().map(str::as_bytes)).unwrap();
        }
        flush.commit(Bytes::from("note")).unwrap();
        seeds.push(seed(&disk));
    }
    rewrite(&mut tree).unwrap();
    seeds.push(seed(&disk));
    seeds
}

fn seed(disk: &SimDisk) -> Vec<u8> {
    let manifest = read_file(disk, Path::new(MANIFEST), u64::MAX).unwrap();
    let first_copy = input::trim(&manifest[..manifest.len() / 2]);
    let mut parts = vec![first_copy.to_vec()];
    parts.extend((1..=FILES_MAX).map(|number| read_file(disk, &table_path(number), u64::MAX).unwrap_or_default()));
    while parts.pop_if(|file| file.is_empty()).is_some() {}
    input::join(&parts)
}
