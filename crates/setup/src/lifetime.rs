//! The flag that says how long new certificates are valid.

use std::time::Duration;

use clap::Args;

use crate::authority::{AUTHORITY_LIFETIME, DAY};

#[derive(Args, Clone, Copy, Debug)]
pub struct Lifetime {
    /// How long the certificates are valid, such as 90d. A CA is valid for ten years
    #[arg(long, value_name = "DURATION", default_value = "730d", value_parser = parse)]
    pub valid_for: Duration,
}

fn parse(text: &str) -> Result<Duration, String> {
    let lifetime = kontiki_backups::time::span_of(text)?;
    if lifetime < Duration::from_secs(1) || lifetime > AUTHORITY_LIFETIME {
        return Err(format!("must be between 1s and {}d", AUTHORITY_LIFETIME.as_secs() / DAY.as_secs()));
    }
    Ok(lifetime)
}
