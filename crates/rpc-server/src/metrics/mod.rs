//! What both stores need for `/metrics`.

pub mod duties;
pub mod level;
mod text;
mod timeline;

pub use text::{CONTENT_TYPE, Text};
pub use timeline::Timeline;
