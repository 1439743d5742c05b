//! Splits one input into several files, pages or records.
//!
//! The parts have a separator instead of length prefixes, so a mutation that inserts or removes bytes changes only one
//! part.

use std::path::Path;

use kontiki_world::{Disk, OpenMode, SimDisk};

const SEPARATOR: &[u8] = b"\n-part-\n";

/// Returns the parts of an input. There is always at least one.
pub fn split(input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    let mut start = 0;
    for end in memchr::memmem::find_iter(input, SEPARATOR) {
        parts.push(&input[start..end]);
        start = end + SEPARATOR.len();
    }
    parts.push(&input[start..]);
    parts
}

/// The inverse of [`split`].
pub fn join(parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    parts.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(SEPARATOR)
}

/// Prepends the byte that selects what a target does with the rest.
pub fn with_mode(mode: u8, rest: &[u8]) -> Vec<u8> {
    [&[mode], rest].concat()
}

/// Removes the zeros at the end of a page or a preallocated file, so that the fuzzer wastes no mutations on them.
pub fn trim(bytes: &[u8]) -> &[u8] {
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    &bytes[..end]
}

/// Appends zeros up to a positive multiple of `unit`.
pub fn pad(bytes: &[u8], unit: usize) -> Vec<u8> {
    let mut padded = vec![0; bytes.len().max(1).next_multiple_of(unit)];
    padded[..bytes.len()].copy_from_slice(bytes);
    padded
}

/// Stores a part as a new file.
pub fn store(disk: &SimDisk, path: &Path, bytes: &[u8]) {
    disk.open(path, OpenMode::New).unwrap().write_all_at(bytes, 0).unwrap();
}
