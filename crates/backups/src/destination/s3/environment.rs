//! Reads environment variables as people write them in unit files and secrets.

/// The value of a variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| bare(&value).to_owned()).filter(|value| !value.is_empty())
}

/// Without the spaces and quotes around it.
pub fn bare(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}
