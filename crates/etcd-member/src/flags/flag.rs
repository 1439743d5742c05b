//! The definition of a flag: a row of the tables in `table.rs` and `unused.rs`.

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// A switch, which does not need a value.
    Bool,
    /// A duration as Go writes it.
    Duration,
    /// A whole number, not negative.
    Unsigned,
    /// A whole number.
    Signed,
    /// Strings separated by commas.
    List,
    /// Any value or none, because etcd ignores these flags.
    Anything,
}

/// What a flag does in Kontiki.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The same as in etcd.
    Used,
    /// The same, with this difference.
    Differs(&'static str),
    /// Nothing, for this reason. Setting it causes a warning.
    Idle(&'static str),
    /// Setting it is an error, for this reason.
    Refused(&'static str),
    /// Something that etcd has no flag for.
    Own,
}

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Its name without dashes.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// Its value when nothing sets it.
    pub default: &'static str,
    /// What it does here.
    pub effect: Effect,
    /// The description for `--help` and the configuration reference, without a final period.
    pub help: &'static str,
}
