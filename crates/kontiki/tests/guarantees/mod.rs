//! The guarantees of docs/guarantees.md. Each is written once, in [`rows`], and tried on real processes of all three products.
//! A [`Driver`](cluster::Driver) knows how its product is started and asked, and what its manual tells an operator to do.

mod authority;
mod cluster;
mod embed;
mod etcd;
mod program;
mod rows;
mod sharded;
mod verdict;

/// A module for each row, with a test for each product.
macro_rules! for_all_products {
    ($($row:ident),* $(,)?) => {$(
        mod $row {
            #[test]
            fn etcd() {
                super::rows::$row(&super::etcd::Etcd);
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
