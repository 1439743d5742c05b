//! Descriptions of how an application's types are encoded.
//!
//! Postcard stores neither names nor types, so bytes that one release has written can mean something else to the next. A
//! [`Schema`] records the positions, names and types that the encoding leaves out. Comparing two schemas shows whether the
//! releases agree. `docs/internals/formats/embed.md` specifies the bytes.

mod compare;
#[cfg(test)]
mod tests;
pub mod trace;

use serde::{Deserialize, Serialize};

pub use self::compare::{Comparison, MissingVariant};

/// The encoding of a type. The first node describes the type itself; nodes refer to each other by position, possibly in cycles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema(Vec<Node>);

type NodeId = usize;

/// The order of the variants is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Node {
    /// The type could not be examined, and is assumed to match any other.
    Opaque,
    /// A type without parts, by its name in Rust.
    Primitive(String),
    Option(NodeId),
    /// A map is a sequence of pairs.
    Sequence(NodeId),
    /// A struct or a tuple.
    Record(Vec<Part>),
    Enum {
        name: String,
        variants: Vec<Part>,
    },
}

/// A field or a variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    /// With its aliases. Empty in a tuple.
    names: Vec<String>,
    node: NodeId,
}

impl Schema {
    pub fn opaque() -> Schema {
        Schema(vec![Node::Opaque])
    }

    /// The node that decides the bytes of `id`. A record with one field has the same bytes as that field. A schema from a
    /// peer or a file may refer to a node that it lacks, which then counts as opaque.
    fn resolve(&self, mut id: NodeId) -> (NodeId, &Node) {
        for _ in 0..self.0.len() {
            match self.0.get(id) {
                Some(Node::Record(fields)) if fields.len() == 1 => id = fields[0].node,
                Some(node) => return (id, node),
                None => break,
            }
        }
        (id, &Node::Opaque)
    }
}
