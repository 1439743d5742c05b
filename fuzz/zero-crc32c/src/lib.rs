//! Replaces the `crc32c` crate in the fuzzing workspace, and only there.
//!
//! A real checksum would reject nearly every mutated input before it reaches a parser. Here every checksum is zero, so
//! an input stays valid when its content changes. The parsers still compare checksums, and the fuzzer reaches the code
//! that handles a mismatch by storing any other value.

/// Returns zero.
pub fn crc32c(_data: &[u8]) -> u32 {
    0
}

/// Returns zero.
pub fn crc32c_append(_checksum: u32, _data: &[u8]) -> u32 {
    0
}
