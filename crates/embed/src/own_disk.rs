//! Puts the data directory on a disk of the caller, so that measurements and tests can let it fail.

use std::sync::Arc;

use kontiki_world::Disk;

use crate::batch::BatchMachine;
use crate::builder::Builder;

impl<M: BatchMachine> Builder<M> {
    /// Sets the disk that holds the [data directory](Builder::data_dir), for example a [`kontiki_world::FaultyDisk`].
    /// The default is the operating system's file system.
    #[doc(hidden)]
    pub fn disk(mut self, disk: Arc<dyn Disk>) -> Self {
        self.disk = Some(disk);
        self
    }
}
