//! Measures how long a read of the state waits for the disk, so that a server can move such reads to other threads.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

use kontiki_world::File;

/// Where the file system cannot say what is cached, a read that is faster than this counts as cached.
const WAIT_MIN: Duration = Duration::from_micros(50);

thread_local! {
    /// None unless this thread measures. The simulator never does.
    static WAITED: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Runs a read of the state, and also returns how long it waited for data that was not in the page cache.
pub fn measure_disk_waits<T>(read: impl FnOnce() -> T) -> (T, Duration) {
    WAITED.set(Some(Duration::ZERO));
    let result = read();
    (result, WAITED.take().unwrap_or_default())
}

/// As [`File::read_exact_at`].
pub(crate) fn read_exact_at(file: &dyn File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let Some(waited) = WAITED.get() else { return file.read_exact_at(buffer, offset) };
    // Time alone would mistake a preempted thread for a slow disk.
    if file.read_cached_at(buffer, offset) {
        return Ok(());
    }
    let began = Instant::now();
    let result = file.read_exact_at(buffer, offset);
    let took = began.elapsed();
    if took >= WAIT_MIN {
        WAITED.set(Some(waited + took));
    }
    result
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use kontiki_world::{Damage, Disk, Fault, FaultyDisk, OpenMode, Operation, SimDisk};

    use super::*;

    #[test]
    fn the_waits_of_one_read_are_added_up() {
        let disk = FaultyDisk::new(Arc::new(SimDisk::new(1)), 1);
        disk.create_dir_all(Path::new("/state")).unwrap();
        let file = disk.open(Path::new("/state/file"), OpenMode::New).unwrap();
        file.write_all_at(&[7], 0).unwrap();
        let delay = Duration::from_millis(2);
        disk.inject(Fault {
            operation: Operation::Read,
            name: "*".into(),
            after: 0,
            times: u64::MAX,
            damage: Damage::Delay(delay),
        });
        let read = || read_exact_at(&*file, &mut [0], 0).unwrap();
        assert!(measure_disk_waits(|| [read(), read()]).1 >= 2 * delay);
        read();
        assert_eq!(measure_disk_waits(|| ()).1, Duration::ZERO);
    }
}
