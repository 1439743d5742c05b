//! Metrics of standbys. The label `tenant` is empty for the store that is scraped.

use super::family::MetricKind::Gauge;
use super::family::{MetricFamily, same};

pub(super) static STANDBY: &[MetricFamily] = &[
    same(
        "kontiki_standby_info",
        Gauge,
        &["tenant", "role", "phase"],
        "1 for each store that is a standby (role standby) or keeps an etcd up to date (role source). The phase is \
         copying, following, cutover or aborting.",
    ),
    same(
        "kontiki_standby_lag_revisions",
        Gauge,
        &["tenant"],
        "Number of the source's revisions that the standby lacked at the follower's last report.",
    ),
    same(
        "kontiki_standby_lag_seconds",
        Gauge,
        &["tenant"],
        "Time since the standby was last known to have all writes of its source. It also grows while the follower \
         is stopped or cannot reach the source.",
    ),
    same(
        "kontiki_standby_compared_revision",
        Gauge,
        &["tenant"],
        "The revision at which the keys of the standby and its source were last compared.",
    ),
    same(
        "kontiki_standby_diverged",
        Gauge,
        &["tenant"],
        "1 if the last comparison found a difference between the standby and its source.",
    ),
];
