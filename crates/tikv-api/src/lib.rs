//! The messages of TiKV's and PD's gRPC interfaces, as far as Kontiki uses them.
//!
//! The source is in the `.proto` files in `proto/`. `cargo xtask codegen` writes the modules from them, and the result is
//! checked in. The names of packages and the numbers of fields are those of TiKV, because clients depend on them. All
//! `bytes` fields are [`bytes::Bytes`], so a decoded request shares the memory of the frame in which it arrived.

/// The generated code. The modules have the names that its paths expect (`super::metapb::Region`).
#[allow(missing_docs, clippy::all, reason = "the code is generated")]
mod generated {
    /// The change feed.
    pub mod cdcpb {
        include!("generated/cdcpb.rs");
    }
    /// Transactions that wait for each other.
    pub mod deadlock {
        include!("generated/deadlock.rs");
    }
    /// Errors of regions.
    pub mod errorpb {
        include!("generated/errorpb.rs");
    }
    /// Keyspaces.
    pub mod keyspacepb {
        include!("generated/keyspacepb.rs");
    }
    /// Requests to a store, and their responses.
    pub mod kvrpcpb {
        include!("generated/kvrpcpb.rs");
    }
    /// Stores and regions.
    pub mod metapb {
        include!("generated/metapb.rs");
    }
    /// Requests to placement, and their responses.
    pub mod pdpb {
        include!("generated/pdpb.rs");
    }
    /// The stream that carries many requests at once.
    pub mod tikvpb {
        include!("generated/tikvpb.rs");
    }
}

pub use generated::{cdcpb, deadlock, errorpb, keyspacepb, kvrpcpb, metapb, pdpb, tikvpb};

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
