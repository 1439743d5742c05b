//! Reads settings as people write them: in files of any usual encoding, in YAML or JSON, and in variables.

mod decode;
pub mod nearest;
pub mod tidy;
pub mod yaml;

pub use decode::decode;
