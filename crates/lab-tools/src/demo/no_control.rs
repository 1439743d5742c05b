//! Takes the place of `control.rs` in a program without the console.

use super::cluster::{Action, Row};

pub use super::command::Page;

/// Nothing.
pub struct Control;

/// An order that never comes.
pub struct Order {
    pub action: Action,
    pub member: String,
}

impl Order {
    pub fn answer(self, _: Result<String, String>) {}
}

impl Control {
    pub async fn start(_: Page, _: Vec<String>, _: u16) -> Control {
        Control
    }

    pub fn url(&self) -> Option<&str> {
        None
    }

    pub fn open_in_browser(&self) {}

    pub fn show(&self, _: Vec<Row>) {}

    pub async fn next(&mut self) -> Order {
        std::future::pending().await
    }
}
