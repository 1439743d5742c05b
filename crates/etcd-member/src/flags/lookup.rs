//! Finds a flag by its name, and the flag that a misspelt name may mean.

use kontiki_cli::settings::nearest;

use super::error::FlagError;
use super::flag::Flag;
use super::{former, table, unused};

/// All flags.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    table::GROUPS.iter().chain(unused::GROUPS).flat_map(|(_, flags)| flags.iter())
}

/// The flag with this name, which can also have the prefix `experimental-` if etcd had such a flag.
pub fn find(name: &str) -> Option<&'static Flag> {
    let twin = name.strip_prefix("experimental-").filter(|twin| table::EXPERIMENTAL_TWINS.contains(twin));
    let name = twin.unwrap_or(name);
    all().find(|flag| flag.name == name)
}

/// The error for a name that is not a flag.
pub fn unknown(name: &str) -> FlagError {
    let known = all().map(|flag| flag.name); // if two are equally similar, the first one, which has an effect
    let nearest = match former::find(name) {
        Some(former::Former::Renamed(today)) => Some(*today),
        _ => nearest::nearest(&name.to_ascii_lowercase().replace('_', "-"), known),
    };
    FlagError::Unknown { name: name.to_owned(), nearest: nearest.map(str::to_owned) }
}
