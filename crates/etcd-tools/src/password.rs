//! Passwords for users whose real ones are not known.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

#[derive(Debug, thiserror::Error)]
#[error("cannot generate a random password: {0}")]
pub struct NoRandomness(getrandom::Error);

/// A password that nobody knows, because it is not stored or shown anywhere.
pub fn random() -> Result<String, NoRandomness> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).map_err(NoRandomness)?;
    Ok(BASE64_STANDARD.encode(bytes))
}
