//! What a release of an application writes and can read. Members exchange this as part of their feature level.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_engine::level::Application;
use serde::{Deserialize, Serialize};

use crate::schema::{Comparison, Schema};

const ADVICE: &str = "The only compatible way to change a type is to add a variant at the end of an enum. Undo the \
                      change, or keep the old type and raise StateMachine::VERSION";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The version of the commands that the release proposes.
    pub version: u16,
    /// The commands that it can decode, by version.
    pub commands: BTreeMap<u16, Schema>,
    pub output: Schema,
    pub error: Schema,
}

pub fn version_of(description: &Bytes) -> Option<u16> {
    Description::decode(description).map(|description| description.version)
}

/// The format that a member may write until its cluster has agreed on one.
pub fn baseline_of(announced: &Bytes) -> Option<Bytes> {
    let baseline = Description::decode_baseline(announced).or_else(|| Description::decode(announced))?;
    Some(Typed.written(&baseline.encode()))
}

/// Whether a release writes something that the `agreed` format lacks.
pub fn is_ahead(description: &Bytes, agreed: &Bytes) -> bool {
    !description.is_empty() && !agreed.is_empty() && !Typed.covers(agreed, &Typed.written(description))
}

impl Description {
    pub fn encode(&self) -> Bytes {
        postcard::to_vec(self).expect("a description has only plain fields").into()
    }

    /// Ignores what follows the description.
    pub fn decode(bytes: &[u8]) -> Option<Description> {
        let description: Description = postcard::from_bytes(bytes).ok()?;
        description.commands.contains_key(&description.version).then_some(description)
    }

    /// The earliest format that a member knows, which follows its description while no format is agreed on.
    pub fn decode_baseline(bytes: &[u8]) -> Option<Description> {
        Description::decode(postcard::take_from_bytes::<Description>(bytes).ok()?.1)
    }

    /// Compares the commands that this release writes with what `reader` expects. `None` if it cannot decode their version.
    pub fn read_by(&self, reader: &Description) -> Option<Comparison> {
        Some(self.commands[&self.version].compare(reader.commands.get(&self.version)?, "Command"))
    }

    pub fn result_conflict(&self, other: &Description) -> Option<String> {
        let output = self.output.compare(&other.output, "Output").conflict;
        output.or_else(|| self.error.compare(&other.error, "Error").conflict)
    }

    fn conflict(&self, other: &Description) -> Option<String> {
        let in_commands = self.commands.iter().find_map(|(version, own)| {
            let conflict = own.compare(other.commands.get(version)?, "Command").conflict?;
            Some(format!("the commands of version {version} have changed: {conflict}"))
        });
        let in_results = || {
            let conflict = self.result_conflict(other).filter(|_| self.version == other.version)?;
            Some(format!("the results of version {} have changed: {conflict}", self.version))
        };
        in_commands.or_else(in_results).map(|change| format!("{change}. {ADVICE}"))
    }

    /// Why this release cannot run where `written` has been agreed on.
    fn shortfall(&self, written: &Description) -> Option<String> {
        // A later version may drop `convert` once no old command is left in the log. Older members then cannot propose.
        if self.version > written.version {
            return None;
        }
        let lacking = match written.read_by(self) {
            None => format!("commands of version {}", written.version),
            Some(Comparison { conflict: None, missing, .. }) if !missing.is_empty() => format!("`{}`", missing[0]),
            Some(_) => return self.conflict(written),
        };
        Some(format!(
            "the cluster has enabled {lacking}, which this release cannot decode. Run a newer release. To be able to \
             roll back future upgrades, use Builder::hold_feature_level"
        ))
    }
}

const UNREADABLE: &str = "the description of the application's types cannot be decoded; upgrade kontiki-embed";

/// Compares descriptions for the feature level.
pub struct Typed;

impl Application for Typed {
    fn written(&self, description: &Bytes) -> Bytes {
        let Some(mut written) = Description::decode(description) else { return description.clone() };
        written.commands.retain(|version, _| *version == written.version);
        written.encode()
    }

    fn covers(&self, reader: &Bytes, written: &Bytes) -> bool {
        let both = Description::decode(reader).zip(Description::decode(written));
        both.is_some_and(|(reader, written)| reader.shortfall(&written).is_none())
    }

    fn conflict(&self, own: &Bytes, other: &Bytes) -> Option<String> {
        match Description::decode(own).zip(Description::decode(other)) {
            Some((own, other)) => own.conflict(&other),
            None => Some(UNREADABLE.to_owned()),
        }
    }

    fn explain(&self, reader: &Bytes, written: &Bytes) -> String {
        let both = Description::decode(reader).zip(Description::decode(written));
        both.and_then(|(reader, written)| reader.shortfall(&written)).unwrap_or_else(|| UNREADABLE.to_owned())
    }
}
