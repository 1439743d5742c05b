//! The rules, seen through the crate's three functions.
#![allow(clippy::unwrap_used)]

mod commits;
mod format;
mod late;
mod locks;
mod model;
mod range;
mod reads;
