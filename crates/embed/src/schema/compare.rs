//! Compares the schemas of two releases.

use std::collections::{BTreeSet, VecDeque};

use super::{Node, NodeId, Part, Schema};

/// How a type differs from the same type in another release.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The first difference by which the two would read the same bytes differently.
    pub conflict: Option<String>,
    /// The variants at the end of this type's enums that the other release lacks.
    pub missing: Vec<MissingVariant>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingVariant {
    pub enum_name: String,
    pub index: u32,
    /// With its aliases.
    pub names: Vec<String>,
}

impl std::fmt::Display for MissingVariant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}::{}", self.enum_name, self.names.first().map_or("?", String::as_str))
    }
}

impl Node {
    fn describe(&self) -> String {
        match self {
            Node::Opaque => "an unknown type".to_owned(),
            Node::Primitive(name) => format!("`{name}`"),
            Node::Option(_) => "an `Option`".to_owned(),
            Node::Sequence(_) => "a collection".to_owned(),
            Node::Record(fields) if fields.is_empty() => "no data".to_owned(),
            Node::Record(fields) => format!("{} fields", fields.len()),
            Node::Enum { name, .. } => format!("the enum `{name}`"),
        }
    }
}

/// The first part whose name stands at another position in `other`. A part that has only been renamed keeps its bytes.
fn first_moved(own: &[Part], other: &[Part], kind: &str, path: &str) -> Option<String> {
    own.iter().enumerate().find_map(|(position, part)| {
        let shares_name = |other: &Part| part.names.iter().any(|name| other.names.contains(name));
        if other.get(position).is_some_and(shares_name) {
            return None;
        }
        let former = other.iter().position(shares_name)?;
        let name = &part.names[0];
        Some(format!("the {kind} `{name}` of `{path}` is at position {} instead of {}", position + 1, former + 1))
    })
}

/// The first variant that has none of its names from `other`. The bytes cannot show whether it is the same variant, so only an
/// alias counts as proof.
fn first_replaced(own: &[Part], other: &[Part], enum_name: &str) -> Option<String> {
    let is_replaced = |(own, other): &(&Part, &Part)| !own.names.iter().any(|name| other.names.contains(name));
    let (own, other) = own.iter().zip(other).find(is_replaced)?;
    let (name, former) = (own.names.first()?, other.names.first()?);
    Some(format!(
        "`{enum_name}::{name}` is at the same position as `{former}`; if the variant was only renamed, declare the \
         other name with `#[serde(alias = \"...\")]`"
    ))
}

impl Schema {
    /// Compares this type, which a message calls `root`, with its form in another release.
    pub fn compare(&self, other: &Schema, root: &str) -> Comparison {
        let mut comparison = Comparison::default();
        let mut seen = BTreeSet::new();
        let mut queue: VecDeque<(NodeId, NodeId, String)> = VecDeque::from([(0, 0, root.to_owned())]);
        while let Some((own_id, other_id, path)) = queue.pop_front() {
            let ((own_id, own), (other_id, theirs)) = (self.resolve(own_id), other.resolve(other_id));
            if !seen.insert((own_id, other_id)) {
                continue;
            }
            let mut visit_parts = |own: &[Part], theirs: &[Part], path: &str, separator: &str| {
                for (position, (own, theirs)) in own.iter().zip(theirs).enumerate() {
                    let name = own.names.first().cloned().unwrap_or_else(|| position.to_string());
                    queue.push_back((own.node, theirs.node, format!("{path}{separator}{name}")));
                }
            };
            match (own, theirs) {
                (Node::Opaque, _) | (_, Node::Opaque) => {}
                (Node::Primitive(own), Node::Primitive(theirs)) if own == theirs => {}
                (Node::Option(own), Node::Option(theirs)) => queue.push_back((*own, *theirs, path)),
                (Node::Sequence(own), Node::Sequence(theirs)) => queue.push_back((*own, *theirs, path + "[]")),
                (Node::Record(own), Node::Record(theirs)) if own.len() == theirs.len() => {
                    comparison.conflict = first_moved(own, theirs, "field", &path);
                    visit_parts(own, theirs, &path, ".");
                }
                (Node::Enum { name, variants }, Node::Enum { variants: theirs, .. }) => {
                    comparison.conflict = first_moved(variants, theirs, "variant", name)
                        .or_else(|| first_replaced(variants, theirs, name));
                    visit_parts(variants, theirs, name, "::");
                    for (index, variant) in (0..).zip(variants).skip(theirs.len()) {
                        let names = variant.names.clone();
                        comparison.missing.push(MissingVariant { enum_name: name.clone(), index, names });
                    }
                }
                _ => {
                    comparison.conflict =
                        Some(format!("`{path}` has {} instead of {}", own.describe(), theirs.describe()))
                }
            }
            if comparison.conflict.is_some() {
                break;
            }
        }
        comparison
    }
}
