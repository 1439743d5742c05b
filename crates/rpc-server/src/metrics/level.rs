//! The metrics of the feature level, which are the same in both stores.

use kontiki_health::level::LevelReport;

use super::Text;
use super::duties::Gauge;

const LEVEL: Gauge =
    Gauge { name: "kontiki_feature_level", labels: &[], help: "The feature level that the cluster has committed." };
const SUPPORTED: Gauge = Gauge {
    name: "kontiki_feature_level_supported",
    labels: &[],
    help: "The highest feature level that this process supports.",
};
const HELD: Gauge = Gauge {
    name: "kontiki_feature_level_held",
    labels: &[],
    help: "1 if some process of the cluster runs with --hold-feature-level, otherwise 0.",
};
const ROLLBACK: Gauge = Gauge {
    name: "kontiki_rollback_possible",
    labels: &[],
    help: "1 if the feature level allows a rollback to a release that lacks the newest level, otherwise 0.",
};

/// The families that [`write()`] writes.
pub const GAUGES: [Gauge; 4] = [LEVEL, SUPPORTED, HELD, ROLLBACK];

/// Writes the families with their headers.
pub fn write(text: &mut Text, report: &LevelReport) {
    let values = [report.level, report.supported_level, report.is_held().into(), report.rollback_possible.into()];
    for (gauge, value) in GAUGES.into_iter().zip(values) {
        text.family(gauge.name, "gauge", gauge.help);
        text.sample(gauge.name, &[], value);
    }
}
