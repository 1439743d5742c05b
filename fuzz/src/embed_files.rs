//! The formats of `kontiki-embed`: checkpoints, which are also its snapshots and exports; bundles of checkpoints; the
//! records of a durable state machine; and log entries.
//!
//! The first byte of an input selects the parser.

use bytes::Bytes;
use kontiki_embed::fuzzing::{
    checkpoint_of_blocks, reencode_bundle, reencode_checkpoint, reencode_entry, reencode_mark, samples,
};

use crate::input::{self, with_mode};
use crate::memory::{self, KIB};

/// The rest of the input is a checkpoint file.
const CHECKPOINT: u8 = 0;
/// The parts of the input are the blocks of such a file.
const BLOCKS: u8 = 1;
/// The rest of the input is a bundle.
const BUNDLE: u8 = 2;
/// The parts of the input are the values of a state machine's records.
const RECORDS: u8 = 3;
/// The rest of the input is a log entry.
const ENTRY: u8 = 4;

pub fn check(input: &[u8]) {
    memory::at_most(64 * KIB + 64 * input.len(), || match input {
        [CHECKPOINT, file @ ..] => check_checkpoint(Bytes::copy_from_slice(file)),
        [BLOCKS, blocks @ ..] => check_checkpoint(checkpoint_of_blocks(&input::split(blocks))),
        [BUNDLE, file @ ..] => check_bundle(Bytes::copy_from_slice(file)),
        [RECORDS, values @ ..] => check_records(&input::split(values)),
        [ENTRY, entry @ ..] => check_entry(entry),
        _ => {}
    });
}

fn check_checkpoint(file: Bytes) {
    let Some(encoded) = reencode_checkpoint(file) else { return };
    assert_eq!(reencode_checkpoint(encoded.clone()), Some(encoded));
}

fn check_bundle(file: Bytes) {
    let encoded = reencode_bundle(file);
    assert_eq!(reencode_bundle(encoded.clone()), encoded);
}

fn check_records(values: &[&[u8]]) {
    let Some(mark) = reencode_mark(values) else { return };
    assert_eq!(mark, values[0]);
}

fn check_entry(entry: &[u8]) {
    let Some(encoded) = reencode_entry(entry) else { return };
    assert!(entry.starts_with(&encoded));
}

pub fn seeds() -> Vec<Vec<u8>> {
    let samples = samples();
    let mut seeds = vec![with_mode(BUNDLE, &samples.bundle), with_mode(RECORDS, &input::join(&samples.records))];
    for blocks in &samples.checkpoints {
        let blocks: Vec<&[u8]> = blocks.iter().map(Vec::as_slice).collect();
        let file = checkpoint_of_blocks(&blocks);
        assert_eq!(reencode_checkpoint(file.clone()).as_ref(), Some(&file), "the seed is valid");
        seeds.push(with_mode(CHECKPOINT, &file));
        seeds.push(with_mode(BLOCKS, &input::join(&blocks)));
    }
    seeds.extend(samples.entries.iter().map(|entry| with_mode(ENTRY, entry)));
    seeds
}
