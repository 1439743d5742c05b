//! Reads settings as people write them: in files of any usual encoding, in YAML or JSON, and in variables.

mod decode;
pub mod nearest;
mod sources;
pub mod tidy;
pub mod yaml;

pub use decode::decode;
pub use sources::Settings;
