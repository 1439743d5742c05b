//! Checks of what the clients of a sharded cluster saw, and of what its stores hold.

mod cycles;
pub mod isolation;
pub mod keys;
pub mod layout;
#[cfg(test)]
mod tests;
pub mod timestamps;
