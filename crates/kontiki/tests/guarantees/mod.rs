//! The guarantees of docs/guarantees.md. Each is written once, in [`rows`], and tried on real processes of all three products, and in a tenant.
//! A [`Driver`](cluster::Driver) knows how its product is started and asked, and what its manual tells an operator to do.

pub mod authority;
mod cluster;
mod embed;
mod etcd;
mod health;
mod levels;
mod program;
mod rows;
mod sharded;

/// A module for each row, with a test for each product.
macro_rules! for_all_products {
    ($($row:ident),* $(,)?) => {$(
        mod $row {
            #[test]
            fn etcd() {
                super::rows::$row(&super::etcd::ETCD);
            }

            #[test]
            fn tenant() {
                super::rows::$row(&super::etcd::TENANT);
            }

            #[test]
            fn sharded() {
                super::rows::$row(&super::sharded::Sharded);
            }

            #[test]
            fn embed() {
                super::rows::$row(&super::embed::Embed);
            }
        }
    )*};
}

for_all_products!(
    orderly_stop,
    lost_disk,
    new_addresses,
    tls,
    lost_majority,
    slow_disks,
    full_disks,
    damage,
    partitions,
    ring,
    greedy_client,
);

/// The releases are built from the history of the repository, which a copy of the sources lacks. `.ci/release upgrades` runs these tests.
mod upgrade {
    use super::etcd::{ETCD, TENANT};
    use super::{embed::Embed, rows::upgrade, sharded::Sharded};
    use crate::released::releases_since;

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn etcd() {
        for release in releases_since("0.1.0") {
            upgrade(&ETCD, release.commit);
        }
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn tenant() {
        for release in releases_since("0.1.2") {
            upgrade(&TENANT, release.commit);
        }
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn sharded() {
        for release in releases_since("0.1.1") {
            upgrade(&Sharded, release.commit);
        }
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn embed() {
        for release in releases_since("0.1.1") {
            upgrade(&Embed, release.commit);
        }
    }
}

/// The same for the last release without feature levels.
mod upgrade_and_rollback {
    use super::etcd::{ETCD, TENANT};
    use super::{embed::Embed, rows::rollback, sharded::Sharded};
    use crate::released::releases_since;

    fn release() -> &'static str {
        releases_since("0.1.3").into_iter().next().unwrap().commit
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn etcd_rollback() {
        rollback(&ETCD, release());
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn tenant_rollback() {
        rollback(&TENANT, release());
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn sharded_rollback() {
        rollback(&Sharded, release());
    }

    #[test]
    #[ignore = "needs the builds of clients/upgrade"]
    fn embed_rollback() {
        rollback(&Embed, release());
    }
}
