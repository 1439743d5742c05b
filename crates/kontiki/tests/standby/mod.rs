//! Tests of `kontiki standby` between Kontiki clusters. `clients/migration` tests it with etcd.

mod cutover;
mod emergencies;
mod following;
mod operations;
mod prefixes;
mod replication;
mod restored_sources;
