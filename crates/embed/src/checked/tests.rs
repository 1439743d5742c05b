use kontiki_world::SimDisk;

use super::*;

const DIR: &str = "/data";
const PATH: &str = "/data/file";

fn disk(seed: u64) -> SimDisk {
    let disk = SimDisk::new(seed);
    disk.create_dir_all(Path::new(DIR)).unwrap();
    disk
}

fn save(disk: &dyn Disk, head: &[u8], text: &[u8]) -> io::Result<u64> {
    replace(disk, Path::new(PATH), |writer| {
        writer.write_block(head)?;
        writer.write_all(text)
    })
}

/// The first block and the rest.
fn load(disk: &dyn Disk) -> Result<(Bytes, Vec<u8>), Problem> {
    let mut reader = Reader::open(disk, Path::new(PATH))?.expect("the file exists");
    let head = reader.next_block()?.unwrap_or_default();
    let mut text = Vec::new();
    let read = reader.read_to_end(&mut text);
    reader.finish()?;
    read.expect("the reader has reported no problem");
    Ok((head, text))
}

#[test]
fn what_is_written_comes_back() {
    let disk = disk(1);
    assert!(Reader::open(&disk, Path::new(PATH)).unwrap().is_none());
    for length in [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 5] {
        let text: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
        save(&disk, b"head", &text).unwrap();
        assert!(load(&disk).unwrap() == (Bytes::from_static(b"head"), text), "{length} bytes");
    }
}

#[test]
fn a_large_file_is_synced_while_it_is_written() {
    let syncs_for = |bytes: u64| {
        let disk = disk(1);
        save(&disk, b"head", &vec![7; bytes as usize]).unwrap();
        disk.syncs()
    };
    assert_eq!(syncs_for(2 * steady::SYNC_BYTES), syncs_for(1) + 2);
}

#[test]
fn every_changed_bit_is_detected() {
    let disk = disk(1);
    let bytes = save(&disk, b"head", b"some text").unwrap();
    let file = disk.open(Path::new(PATH), OpenMode::Existing).unwrap();
    for bit in 0..bytes * 8 {
        let mut byte = [0];
        file.read_exact_at(&mut byte, bit / 8).unwrap();
        file.write_all_at(&[byte[0] ^ 1 << (bit % 8)], bit / 8).unwrap();
        assert!(load(&disk).unwrap_err().is_damage(), "bit {bit}");
        file.write_all_at(&byte, bit / 8).unwrap();
    }
    load(&disk).unwrap();
}

#[test]
fn a_missing_end_and_an_old_block_are_detected() {
    let disk = disk(1);
    let old = [vec![1; BLOCK_BYTES], vec![2; BLOCK_BYTES]].concat();
    let bytes = save(&disk, b"head", &old).unwrap();
    let file = disk.open(Path::new(PATH), OpenMode::Existing).unwrap();
    let mut last_block = vec![0; BLOCK_BYTES + 2 * HEAD_BYTES];
    let at = bytes - last_block.len() as u64;
    file.read_exact_at(&mut last_block, at).unwrap();

    let new = [vec![3; BLOCK_BYTES], vec![4; BLOCK_BYTES]].concat();
    save(&disk, b"head", &new).unwrap();
    let file = disk.open(Path::new(PATH), OpenMode::Existing).unwrap();
    file.write_all_at(&last_block, at).unwrap(); // as if the disk had lost the new write
    assert!(load(&disk).unwrap_err().is_damage());

    for length in 0..40 {
        save(&disk, b"head", b"some text").unwrap();
        let file = disk.open(Path::new(PATH), OpenMode::Existing).unwrap();
        file.set_len(length).unwrap();
        assert!(load(&disk).unwrap_err().is_damage(), "{length} bytes");
    }
}

#[test]
fn a_crash_leaves_the_old_file_or_the_new_one() {
    let mut found = std::collections::BTreeSet::new();
    for seed in 0..200 {
        let disk = disk(seed);
        save(&disk, b"1", b"old").unwrap();
        disk.lose_power_after(seed % 10);
        let done = save(&disk, b"2", b"new");
        disk.crash();
        let (_, text) = load(&disk).unwrap();
        assert!(done.is_err() || text == b"new", "seed {seed}: a file that was reported as durable is lost");
        found.insert(text);
    }
    assert_eq!(found.into_iter().collect::<Vec<_>>(), [b"new", b"old"]);
}

#[test]
fn parts_make_the_same_file() {
    let disk = disk(1);
    save(&disk, b"head", &vec![7; 5 * BLOCK_BYTES]).unwrap();
    let mut source = Reader::open(&disk, Path::new(PATH)).unwrap().unwrap();
    let copy = disk.open(Path::new("/data/copy"), OpenMode::New).unwrap();
    let mut offset = 0;
    while let Some(part) = source.next_part(100_000).unwrap() {
        copy.write_all_at(&part, offset).unwrap();
        offset += part.len() as u64;
    }
    assert_eq!(offset, Reader::bytes(&source));
    disk.rename(Path::new("/data/copy"), Path::new(PATH)).unwrap();
    assert_eq!(load(&disk).unwrap().1.len(), 5 * BLOCK_BYTES);
}
