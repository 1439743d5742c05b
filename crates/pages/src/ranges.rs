//! The files of the console of a sharded store. Every store has them at `/ui/`.

use crate::File;

include!(concat!(env!("OUT_DIR"), "/ranges.rs"));
