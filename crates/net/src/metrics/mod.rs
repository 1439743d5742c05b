//! What both stores need for `/metrics`.

mod process;
mod text;
mod timeline;

pub use process::{Process, cpu_seconds};
pub use text::{CONTENT_TYPE, Text};
pub use timeline::Timeline;
