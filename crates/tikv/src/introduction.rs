//! What a store tells about itself beside its [`ClusterStatus`](kontiki_shards::ClusterStatus), also while it has no cluster.

use kontiki_shards::{Standing, Store};
use serde::{Deserialize, Serialize};

/// What a store tells about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Introduction {
    /// Its cluster, or how far it is from having one.
    pub standing: Standing,
    /// Its [time of day](Store::time_of_day_ms).
    pub time_ms: Option<u64>,
    /// Its [warnings](Store::warnings): what is the case, and what to do.
    pub warnings: Vec<(String, String)>,
    /// Where other stores reach it now. Empty if it does not say.
    #[serde(skip)] // it travels beside the other fields, whose format is released
    pub peer_url: String,
}

impl Introduction {
    pub(crate) fn of(store: &Store) -> Introduction {
        Introduction {
            standing: Standing::Member(store.cluster()),
            peer_url: store.info().peer_url.clone(),
            time_ms: store.time_of_day_ms(),
            warnings: store.warnings().iter().map(|warning| (warning.what(), warning.advice())).collect(),
        }
    }
}
