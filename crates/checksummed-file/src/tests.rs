//! Tests that change or watch the underlying file between two operations.

use std::sync::{Arc, Weak};

use redb::backends::InMemoryBackend;

use super::*;

type OnRead = Box<dyn Fn(u64) -> io::Result<()> + Send + Sync>;

/// A file in memory that calls a function after each read, counts its writes, and may have limited space or fail.
#[derive(Clone, Default)]
struct Disk {
    bytes: Arc<InMemoryBackend>,
    on_read: Arc<OnceLock<OnRead>>,
    room: Option<u64>,
    writes: Arc<AtomicU64>,
    broken: Arc<AtomicBool>,
    /// The length at the last sync.
    synced_len: Arc<AtomicU64>,
    /// The durable length when the last write was made.
    synced_len_at_write: Arc<AtomicU64>,
}

impl Disk {
    fn image(&self) -> Vec<u8> {
        let mut image = vec![0; self.bytes.len().unwrap() as usize];
        self.bytes.read(0, &mut image).unwrap();
        image
    }

    /// What is found if the process dies now.
    fn after_crash(&self) -> Disk {
        let (copy, image) = (Disk::default(), self.image());
        copy.bytes.set_len(image.len() as u64).unwrap();
        copy.bytes.write(0, &image).unwrap();
        copy
    }

    fn bytes(&self) -> io::Result<&InMemoryBackend> {
        if self.broken.load(Ordering::SeqCst) { Err(io::Error::other("broken disk")) } else { Ok(&self.bytes) }
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Disk").finish_non_exhaustive()
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        self.bytes()?.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.bytes()?.read(offset, out)?;
        self.on_read.get().map_or(Ok(()), |on_read| on_read(offset))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let fits = len.min(self.room.unwrap_or(len));
        self.bytes()?.set_len(fits)?;
        if fits < len { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.synced_len.store(self.len()?, Ordering::SeqCst);
        self.bytes()?.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.synced_len_at_write.store(self.synced_len.load(Ordering::SeqCst), Ordering::SeqCst);
        self.bytes()?.write(offset, data)
    }
}

const TINY: Buffering = Buffering::TINY;

fn open(raw: Disk, salt: u64) -> Result<Sealed, OpenError> {
    Sealed::open(raw, salt, TINY)
}

/// A file in use with this many blocks, of which the first one is written.
fn used(raw: Disk, blocks: u64) -> Arc<Sealed> {
    let sealed = open(raw, 3).unwrap();
    sealed.set_len(blocks * BLOCK_LEN).unwrap();
    sealed.write(0, b"redb").unwrap();
    sealed.sync_data().unwrap();
    sealed.write(BLOCK_LEN, &[1; BLOCK]).unwrap();
    sealed.sync_data().unwrap();
    Arc::new(sealed)
}

#[test]
fn a_checkpoint_between_reading_and_comparing_is_not_damage() {
    let raw = Disk::default();
    let sealed = used(raw.clone(), 5);
    assert_eq!(sealed.check_sums().unwrap(), 0);
    let (weak, reads): (Weak<Sealed>, _) = (Arc::downgrade(&sealed), Arc::new(AtomicU64::new(0)));
    let counted = Arc::clone(&reads);
    let on_read = move |offset| {
        assert_eq!(offset, layout::sums_offset(0));
        let sealed = weak.upgrade().unwrap();
        let round = counted.fetch_add(1, Ordering::SeqCst);
        sealed.write(2 * BLOCK_LEN, &[2 + round as u8; BLOCK])?;
        let waits = sealed.head.try_lock().is_none();
        if waits { Ok(()) } else { sealed.sync_data() }
    };
    assert!(raw.on_read.set(Box::new(on_read)).is_ok());
    // What was read is older than what is in memory, and that still has to be written.
    assert_eq!(sealed.check_sums().unwrap(), 0);
    sealed.sync_data().unwrap();
    assert_eq!(reads.load(Ordering::SeqCst), 1);
}

#[test]
fn a_scrub_during_syncs_and_shrinking_finds_no_damage() {
    let sealed = used(Disk::default(), 3 * PER_GROUP);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::SeqCst) {
                assert_eq!(sealed.check_sums().unwrap(), 0);
            }
        });
        for round in 0..300_u64 {
            let blocks = if round % 3 == 0 { PER_GROUP / 2 } else { 3 * PER_GROUP };
            sealed.set_len(blocks * BLOCK_LEN).unwrap();
            sealed.write((blocks - 1) * BLOCK_LEN, &[round as u8; BLOCK]).unwrap();
            sealed.write(0, format!("redb {round}").as_bytes()).unwrap();
            sealed.sync_data().unwrap();
        }
        done.store(true, Ordering::SeqCst);
    });
    assert_eq!(sealed.damage(), None);
}

#[test]
fn a_file_that_stopped_growing_half_way_can_be_used() {
    let disk = Disk::default();
    drop(used(disk.clone(), 5));
    let grown = layout::file_len(PER_GROUP + 5);
    for room in (layout::file_len(5)..grown).step_by(BLOCK / 2 + 1).chain([grown - 1]) {
        let disk = disk.after_crash();
        let sealed = open(Disk { room: Some(room), ..disk.clone() }, 3).unwrap();
        sealed.set_len((PER_GROUP + 5) * BLOCK_LEN).unwrap_err();
        assert_eq!((sealed.blocks(), disk.len().unwrap()), (5, room));
        drop(sealed);
        let sealed = open(disk.clone(), 3).unwrap();
        assert!((5..PER_GROUP + 5).contains(&sealed.blocks()), "{room}");
        let mut out = [0; BLOCK];
        sealed.read(BLOCK_LEN, &mut out).unwrap();
        assert_eq!(out, [1; BLOCK]);
        let last = (PER_GROUP + 4) * BLOCK_LEN;
        sealed.set_len(last + BLOCK_LEN).unwrap();
        sealed.write(last, &[7; BLOCK]).unwrap();
        sealed.sync_data().unwrap();
        let sealed = open(disk, 3).unwrap();
        assert_eq!(sealed.blocks(), PER_GROUP + 5);
        sealed.read(last, &mut out).unwrap();
        assert_eq!(out, [7; BLOCK]);
    }
}

#[test]
fn a_header_never_relies_on_a_length_that_a_killed_process_has_not_synced() {
    let disk = Disk::default();
    used(disk.clone(), 5).set_len(9 * BLOCK_LEN).unwrap();

    let restarted = open(disk.clone(), 3).unwrap();
    restarted.write(BLOCK_LEN, &[2; BLOCK]).unwrap();
    restarted.write(0, b"redb again").unwrap();
    restarted.sync_data().unwrap();

    // The power fails during that sync. The header has reached the disk, but nothing else that was pending has.
    let after_power_cut = disk.after_crash();
    after_power_cut.set_len(disk.synced_len_at_write.load(Ordering::SeqCst)).unwrap();
    assert_eq!(open(after_power_cut, 3).unwrap().content(), b"redb again");
}

/// A disk that cannot read some blocks of the underlying file.
fn unreadable(disk: &Disk, blocks: &'static [u64]) -> Disk {
    let raw = Disk { on_read: Arc::default(), ..disk.clone() };
    let on_read = move |offset| {
        if blocks.contains(&(offset / BLOCK_LEN)) { Err(io::Error::other("a disk that fails")) } else { Ok(()) }
    };
    assert!(raw.on_read.set(Box::new(on_read)).is_ok());
    raw
}

#[test]
fn an_unreadable_header_is_not_damage_and_not_replaced() {
    let disk = Disk::default();
    let fresh = disk.after_crash();
    drop(open(fresh.clone(), 3).unwrap());
    drop(used(disk.clone(), 5));
    for (disk, blocks) in [(&disk, &[0, 1][..]), (&fresh, &[0, 1]), (&fresh, &[0]), (&fresh, &[1])] {
        let before = disk.image();
        let error = open(unreadable(disk, blocks), 4).unwrap_err();
        assert!(matches!(error, OpenError::Block(BlockDamage { kind: DamageKind::Unreadable, .. })), "{error}");
        assert!(disk.image() == before);
        open(disk.after_crash(), 3).unwrap();
    }
    for blocks in [&[0][..], &[1]] {
        assert_eq!(open(unreadable(&disk, blocks), 4).unwrap().content(), b"redb");
    }
}

#[test]
fn unreadable_blocks_are_disk_errors() {
    let disk = Disk::default();
    drop(used(disk.clone(), 5));
    let mut out = [0; BLOCK];
    // First the checksum block, then the block itself.
    for blocks in [&[2][..], &[3]] {
        let sealed = open(unreadable(&disk, blocks), 3).unwrap();
        let error = damage_in(&sealed.read(BLOCK_LEN, &mut out).unwrap_err()).unwrap();
        assert!(!error.is_damage() && block_text(&error).contains("restart"), "{error}");
        assert!(sealed.damage().is_some_and(|damage| !damage.is_damage()));
        // Damage is more serious, so it is reported from then on.
        let missing = damage_in(&sealed.read(5 * BLOCK_LEN, &mut out).unwrap_err()).unwrap();
        assert!(missing.is_damage() && sealed.damage().is_some_and(|damage| damage.is_damage()));
        open(disk.clone(), 3).unwrap().read(BLOCK_LEN, &mut out).unwrap();
        assert_eq!(out, [1; BLOCK]);
    }
}

#[test]
fn only_whole_blocks_are_read_and_written() {
    let sealed = used(Disk::default(), 5);
    for (offset, len) in [(BLOCK_LEN + 1, BLOCK), (BLOCK_LEN, BLOCK - 1)] {
        let mut bytes = vec![0; len];
        let errors = [sealed.read(offset, &mut bytes), sealed.write(offset, &bytes)];
        assert_eq!(errors.map(|done| done.unwrap_err().kind()), [io::ErrorKind::InvalidInput; 2], "{len} at {offset}");
    }
}

/// Writes blocks in some order, each filled with its number.
fn write_blocks(sealed: &Sealed, blocks: impl IntoIterator<Item = u64>) {
    blocks.into_iter().for_each(|block| sealed.write(block * BLOCK_LEN, &[block as u8; BLOCK]).unwrap());
}

#[test]
fn neighbouring_blocks_are_written_together_by_the_next_sync() {
    let raw = Disk::default();
    let sealed = used(raw.clone(), 20);
    let (before, image) = (raw.writes.load(Ordering::Relaxed), raw.image());
    write_blocks(&sealed, [7, 3, 12, 2, 7, 4, 5]);
    assert!(raw.image() == image, "the file has none of them yet");
    let mut out = [0; 5 * BLOCK];
    sealed.read(BLOCK_LEN, &mut out).unwrap();
    assert_eq!([0, 1, 2, 3, 4].map(|n| out[n * BLOCK]), [1, 2, 3, 4, 5], "one out of the file, others from memory");
    sealed.sync_data().unwrap();
    assert_eq!(raw.writes.load(Ordering::Relaxed) - before, 4, "the checksums; 2 to 5, 7, and 12");
    let reopened = open(raw.after_crash(), 3).unwrap();
    for block in [2, 3, 4, 5, 7, 12] {
        reopened.read(block * BLOCK_LEN, &mut out[..BLOCK]).unwrap();
        assert_eq!(out[..BLOCK], [block as u8; BLOCK]);
    }
}

#[test]
fn the_number_of_buffered_blocks_is_limited() {
    let raw = Disk::default();
    let sealed = used(raw.clone(), 200);
    let before = raw.writes.load(Ordering::Relaxed);
    write_blocks(&sealed, (1..=100).rev());
    let written = raw.writes.load(Ordering::Relaxed) - before;
    assert!((80 / TINY.run_max as u64..50).contains(&written), "{written} writes for some 80 blocks");
    raw.broken.store(true, Ordering::SeqCst);
    let mut out = [0; BLOCK];
    let held =
        (1..=100).filter(|block| sealed.read(block * BLOCK_LEN, &mut out).is_ok() && out == [*block as u8; BLOCK]);
    let held = held.count();
    assert!((TINY.blocks_max - TINY.portion..TINY.blocks_max).contains(&held), "{held}");
}

/// redb ignores some errors of a write.
#[test]
fn after_a_failed_write_no_checkpoint_succeeds() {
    let raw = Disk::default();
    let sealed = used(raw.clone(), 200);
    raw.broken.store(true, Ordering::SeqCst);
    let failed = (1..=100).position(|block| sealed.write(block * BLOCK_LEN, &[7; BLOCK]).is_err());
    assert_eq!(failed, Some(TINY.blocks_max - 1));
    assert!(sealed.accepts_writes().is_err() && sealed.sync_data().is_err());
}
