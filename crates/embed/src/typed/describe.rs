//! Derives the [`Description`] of a state machine from its types.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::batch::Failure;
use crate::description::{Description, Typed, baseline_of, version_of};
use crate::encoding::Versioned;
use crate::panics::{Panic, catch};
use crate::schema::Schema;
use crate::schema::trace::trace;
use crate::typed::machine::StateMachine;
use crate::versions::Described;

/// `convert` is tried with this many versions on each side of the application's own.
const CONVERTED_DISTANCE_MAX: u16 = 64;

pub fn describe<M: StateMachine>() -> Described {
    let mut commands = converted(M::VERSION, &|command| M::convert(command).map(drop));
    commands.insert(M::VERSION, trace::<M::Command>());
    let description =
        Description { version: M::VERSION, commands, output: trace::<M::Output>(), error: trace::<M::Error>() };
    Described { description: description.encode(), application: Arc::new(Typed), version_of, baseline_of }
}

/// The other versions whose commands `convert` tries to decode, each with the type that it decodes.
fn converted(own: u16, convert: &dyn Fn(&Versioned<'_>) -> Result<(), Failure>) -> BTreeMap<u16, Schema> {
    let mut commands = BTreeMap::new();
    for direction in [-1, 1] {
        for distance in 1..=CONVERTED_DISTANCE_MAX.cast_signed() {
            let Some(version) = own.checked_add_signed(direction * distance).filter(|version| *version > 0) else {
                break;
            };
            let (result, decoded) = Versioned::probe(version, |command| catch(|| convert(command)));
            let has_panicked = result.as_ref().is_err_and(|error| error.is::<Panic>());
            match decoded.or_else(|| result.is_ok().then(Schema::opaque)) {
                Some(schema) => _ = commands.insert(version, schema),
                // Each further panic would print its message too.
                None if has_panicked => break,
                None => {}
            }
        }
    }
    commands
}
