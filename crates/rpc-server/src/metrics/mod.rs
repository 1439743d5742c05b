//! What both stores need for `/metrics`.

pub mod duties;
mod text;
mod timeline;

pub use text::{CONTENT_TYPE, Text};
pub use timeline::Timeline;
