//! What happens on a client's connection until there is a call: accepting it, TLS, the choice between HTTP/1 and
//! HTTP/2.

pub(crate) mod accept;
mod authority;
mod frames;
#[cfg(fuzzing)]
pub mod fuzzing;
mod gathered;
mod head_timer;
mod http1;
mod http2;
mod huffman;
mod keepalive;
pub(crate) mod limits;
mod over_http2;
mod pings;
pub(crate) mod port;
mod socket;
mod wakeups;
