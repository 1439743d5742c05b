//! Reads `--feature-gates`.

use std::collections::BTreeMap;

use crate::flags::{ConfigError, FEATURE_GATES, Settings, value_error};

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
        let mut named: BTreeMap<&str, bool> = BTreeMap::new();
        for text in settings.list("feature-gates") {
            let (name, on) = text.split_once('=').unwrap_or((text, ""));
            named.insert(name, matches!(on, "1" | "t" | "T" | "true" | "TRUE" | "True"));
        }
        let state = |name: &str, stage: &str, default: bool| {
            let whole_stage = match stage {
                "ALPHA" => named.get("AllAlpha"),
                "BETA" => named.get("AllBeta"),
                _ => None,
            };
            named.get(name).or(whole_stage).copied().unwrap_or(default)
        };
        let all: Vec<_> = FEATURE_GATES
            .iter()
            .map(|gate| (gate.name, gate.stage, state(gate.name, gate.stage, gate.default)))
            .collect();
        let gates = FeatureGates { all };
        if gates.is_on("LeaseCheckpointPersist") && !gates.is_on("LeaseCheckpoint") {
            return Err(value_error("feature-gates", "LeaseCheckpointPersist=true requires LeaseCheckpoint=true"));
        }
        for gate in FEATURE_GATES.iter().filter(|gate| !gate.differs.is_empty()) {
            if gates.is_on(gate.name) != gate.default && named.contains_key(gate.name) {
                warnings.push(format!("--feature-gates: {} has no effect: {}", gate.name, gate.differs));
            }
        }
        Ok(gates)
    }
}
