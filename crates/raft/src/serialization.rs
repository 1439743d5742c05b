//! Serde support for the types that need validation, or whose memory layout must stay out of the serialized form.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::configuration::{Attributes, Configuration, Lease};
use crate::message::Configurations;
use crate::types::{NodeId, TermRuns};

#[derive(Serialize, Deserialize)]
#[serde(remote = "Configuration", rename = "Configuration")]
struct Unchecked {
    voters: Vec<NodeId>,
    outgoing: Vec<NodeId>,
    learners: Vec<NodeId>,
    attributes: Vec<(NodeId, Attributes)>,
    lease: Option<Lease>,
}

impl Serialize for Configuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Unchecked::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Configuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Configuration, D::Error> {
        let configuration = Unchecked::deserialize(deserializer)?;
        // A replica that waits to be added to a group has an empty configuration.
        if configuration.is_well_formed() || configuration == Configuration::default() {
            return Ok(configuration);
        }
        Err(D::Error::custom(
            "invalid Raft configuration: expected at least one voter, sorted lists without duplicates, no learner \
             among the voters, attributes only for members, and valid lease settings",
        ))
    }
}

macro_rules! as_sequence {
    ($($name:ident),*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self[..].serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                Vec::deserialize(deserializer).map($name::from)
            }
        }
    )*};
}
as_sequence!(TermRuns, Configurations);
