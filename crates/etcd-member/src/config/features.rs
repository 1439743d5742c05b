//! Reads `--feature-gates`.

use std::collections::BTreeMap;

use crate::flags::{ConfigError, FEATURE_GATES, GateSetting, Settings, value_error};

/// Every gate, on or off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureGates {
    /// For `/metrics`: the name, the stage in capitals (empty if it has none), and whether the feature is on.
    pub all: Vec<(&'static str, &'static str, bool)>,
}

impl FeatureGates {
    /// True if this feature is on.
    pub fn is_on(&self, wanted: &str) -> bool {
        self.all.iter().any(|(name, _, on)| *name == wanted && *on)
    }

    /// Reads the flag. `AllAlpha` and `AllBeta` apply to all gates of this stage that are not in the list themselves.
    pub fn settle(settings: &Settings, warnings: &mut Vec<String>) -> Result<FeatureGates, ConfigError> {
        // Invalid items were rejected when the flag was read.
        let named: BTreeMap<&str, GateSetting> = settings
            .list("feature-gates")
            .iter()
            .filter_map(|text| GateSetting::parse(text))
            .map(|setting| (setting.name, setting))
            .collect();
        let setting_of = |name: &str, stage: &str| {
            let whole_stage = match stage {
                "ALPHA" => named.get("AllAlpha"),
                "BETA" => named.get("AllBeta"),
                _ => None,
            };
            named.get(name).or(whole_stage).copied()
        };
        let mut all = Vec::new();
        for gate in FEATURE_GATES {
            let is_on = setting_of(gate.name, gate.stage).map_or(gate.default, |setting| setting.is_on);
            all.push((gate.name, gate.stage, is_on));
        }
        let gates = FeatureGates { all };
        if gates.is_on("LeaseCheckpointPersist") && !gates.is_on("LeaseCheckpoint") {
            let problem = "LeaseCheckpointPersist=true requires LeaseCheckpoint=true";
            if setting_of("LeaseCheckpointPersist", "ALPHA").is_some_and(|setting| setting.is_etcd_syntax) {
                return Err(value_error("feature-gates", problem));
            }
            // Released versions start with `LeaseCheckpointPersist=on` alone, so an upgrade must not reject it.
            warnings.push(format!("--feature-gates: {problem}"));
        }
        for gate in FEATURE_GATES.iter().filter(|gate| !gate.differs.is_empty()) {
            if gates.is_on(gate.name) != gate.default && named.contains_key(gate.name) {
                warnings.push(format!("--feature-gates: {} has no effect: {}", gate.name, gate.differs));
            }
        }
        Ok(gates)
    }
}
