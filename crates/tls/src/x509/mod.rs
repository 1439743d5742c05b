//! Reads and verifies certificates.
//!
//! The rules are those of Go's `crypto/x509`, because that is what has always checked the certificates of etcd's users.
//! For certificates that people create themselves, they differ from the rules of the web, which `rustls-webpki`
//! follows: a server's certificate may itself be the trusted one, may be marked as an authority, or may have version 1.
//! In other cases they are stricter: an expired authority is not accepted, even if it is in the file.

mod ancestry;
mod authorities;
mod certificate;
#[cfg(test)]
mod comparison;
mod constraints;
pub(crate) mod der;
mod extensions;
#[cfg(fuzzing)]
pub mod fuzzing;
mod names;
mod refusal;
mod revocation;
mod subject;
mod time;

#[cfg(test)]
mod tests;

pub(crate) use ancestry::root_of;
pub(crate) use authorities::{Authorities, Purpose};
pub(crate) use certificate::{Certificate, PublicKey};
pub(crate) use refusal::Refusal;
pub(crate) use revocation::RevocationLists;
