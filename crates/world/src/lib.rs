//! Disk, clock and random numbers behind traits, so that the same code runs on a real machine and in a simulated one.
//!
//! | trait | real | simulated |
//! |---|---|---|
//! | [`Disk`] | [`RealDisk`], [`ReadOnlyDisk`] | [`SimDisk`], which loses unsynced data in a crash |
//! | [`Clock`] | [`RealClock`] | in `kontiki-sim` |
//! | [`Entropy`] | [`RealEntropy`] | [`SeededEntropy`] |
//!
//! The real ones need Unix. In WebAssembly only the simulated ones exist, and on Windows the build fails with a pointer to WSL.
//!
//! [`FaultyDisk`] adds errors, delays and silent damage to any disk.
//!
//! With a simulated disk, a test can let the power fail between any two steps of a function. Here a file must have
//! either its old content or its new one, whatever happens while it is replaced:
//!
//! ```
//! use std::io;
//! use std::path::Path;
//!
//! use kontiki_world::{Disk, OpenMode, SimDisk};
//!
//! fn save(disk: &dyn Disk, text: &[u8]) -> io::Result<()> {
//!     let dir = Path::new("/data");
//!     let file = disk.open(&dir.join("new"), OpenMode::ExistingOrNew)?;
//!     file.write_all_at(text, 0)?;
//!     file.sync_data()?; // without this line the test fails
//!     disk.rename(&dir.join("new"), &dir.join("state"))?;
//!     disk.sync_dir(dir)
//! }
//!
//! for seed in 0..100 {
//!     let disk = SimDisk::new(seed);
//!     disk.create_dir_all(Path::new("/data"))?;
//!     save(&disk, b"old")?;
//!     disk.lose_power_after(seed % 6);
//!     let _ = save(&disk, b"new"); // fails where the power does
//!     disk.crash();
//!
//!     let mut text = [0; 3];
//!     disk.open(Path::new("/data/state"), OpenMode::Existing)?.read_exact_at(&mut text, 0)?;
//!     assert!([*b"old", *b"new"].contains(&text), "seed {seed}");
//! }
//! # Ok::<(), io::Error>(())
//! ```

// Every crate that needs a real disk or socket depends on this one, so this is the only error that a build on Windows reports.
#[cfg(windows)]
compile_error!(
    "Kontiki does not support Windows. Build and run it in WSL 2, the Windows Subsystem for Linux: \
     https://learn.microsoft.com/windows/wsl/install"
);

#[doc(hidden)]
pub mod agreed_time;
mod clock;
#[cfg(unix)]
mod congestion;
#[cfg(unix)]
mod content;
mod cores;
#[doc(hidden)]
pub mod data_dir;
mod disk;
#[cfg(unix)]
mod displacement;
mod duration;
mod entropy;
mod faulty;
#[cfg(unix)]
#[doc(hidden)]
pub mod freeing;
mod hashing;
mod lock;
#[cfg(unix)]
#[doc(hidden)]
pub mod platform;
#[cfg(unix)]
mod private;
#[cfg(unix)]
mod read_only;
#[cfg(unix)]
mod real;
mod sim;
#[doc(hidden)]
pub mod steady;

pub use clock::{Clock, Sleep, before};
#[cfg(unix)]
pub use clock::{RealClock, busy_time, cpu_time};
#[cfg(unix)]
pub use congestion::note_log_write;
#[cfg(unix)]
pub use content::directory_content;
pub use cores::{InvalidCores, configured_cores, cores};
pub use disk::{Disk, DiskSpace, File, OpenMode, is_full, remedy};
#[cfg(unix)]
pub use displacement::DirectoryWatch;
pub use duration::go_duration;
pub use entropy::{Entropy, Random, RealEntropy, SeededEntropy, entropy};
pub use faulty::{Damage, Fault, FaultId, FaultyDisk, Hit, Operation};
pub use hashing::{NumberHasher, NumberHashing};
pub use lock::DirectoryLock;
#[cfg(unix)]
pub use private::{Concern, Matter, Place, Reviewed, Tightened, Unsafe, make_private, review};
#[cfg(unix)]
pub use read_only::ReadOnlyDisk;
#[cfg(unix)]
pub use real::{RealDisk, lower_thread_priority, time_of_day_ms};
pub use sim::SimDisk;

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
