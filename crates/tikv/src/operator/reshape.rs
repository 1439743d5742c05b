//! Splits and merges that an operator asks for.

pub use kontiki_shards::reshape::{merge, split, touch};
