//! Keeps requests of API version 2 in one keyspace.

use bytes::Bytes;
use kontiki_shards::{Error, Span};
use kontiki_tikv_api::kvrpcpb::{ApiVersion, Context};

/// In API version 2, a key begins with a letter for its kind, and three bytes for its keyspace.
pub(super) fn check_prefix<'k>(
    context: &Context,
    letter: u8,
    keys: impl IntoIterator<Item = &'k Bytes>,
) -> Result<(), Error> {
    if context.api_version() != ApiVersion::V2 {
        return Ok(());
    }
    let Some(key) = keys.into_iter().find(|key| key.len() < 4 || key[0] != letter) else { return Ok(()) };
    let (key, letter) = (key.slice(..key.len().min(32)), char::from(letter));
    Err(Error::Invalid(format!(
        "with API version 2, the keys in this request must start with `{letter}` and a keyspace ID, but one key starts \
         with {key:?}"
    )))
}

/// Cuts off a span at the end of the keyspace in which it begins, so that a span without an end does not read or delete the
/// keys of others. The context is of no help here, because not all clients name their keyspace in it.
pub(super) fn confine(context: &Context, letter: u8, span: &mut Span) -> Result<(), Error> {
    check_prefix(context, letter, [&span.start])?;
    if let Some(prefix) = span.start.first_chunk().filter(|_| context.api_version() == ApiVersion::V2) {
        let end = (u32::from_be_bytes(*prefix) + 1).to_be_bytes();
        if span.ends_after(&end) {
            span.end = Bytes::copy_from_slice(&end);
        }
    }
    Ok(())
}
