//! Removes what templates, `docker --env-file` and Windows leave around a value: spaces, line breaks, and quotes that no shell
//! has removed.

/// A cleaned value.
#[derive(Debug, PartialEq, Eq)]
pub struct Tidy {
    /// The value.
    pub text: String,
    /// A warning for its author. It completes "NAME: …".
    pub remark: Option<String>,
}

/// Cleans a value. The entries of a list may be quoted one by one.
pub fn tidy(text: &str, is_list: bool) -> Tidy {
    let bare = text.trim();
    let (text, had_quotes) = match unquoted(bare) {
        Some(inner) => (inner.trim().to_owned(), true),
        None if is_list => without_inner_quotes(bare),
        None => (bare.to_owned(), false),
    };
    let remark = if had_quotes {
        Some("removed the quotes around the value".to_owned())
    } else {
        placeholder(&text).map(|found| format!("{text:?} contains the unexpanded placeholder {found}"))
    };
    Tidy { text, remark }
}

/// The text between two quotes of the same kind, if it contains no more of them. In JSON, they can be escaped by a
/// backslash.
pub fn unquoted(text: &str) -> Option<String> {
    let quote = text.chars().next().filter(|first| ['"', '\''].contains(first))?;
    let inner = text.get(1..)?.strip_suffix(quote)?;
    let unescaped = inner.replace(&format!("\\{quote}"), "");
    (!unescaped.contains(quote)).then(|| inner.replace(&format!("\\{quote}"), &quote.to_string()))
}

/// A list whose entries are quoted one by one.
fn without_inner_quotes(text: &str) -> (String, bool) {
    let mut had_quotes = false;
    let mut parts = Vec::new();
    for part in text.split(',') {
        let inner = unquoted(part.trim());
        had_quotes |= inner.is_some();
        parts.push(inner.unwrap_or_else(|| part.to_owned()));
    }
    (parts.join(","), had_quotes)
}

/// A variable of a shell, of Kubernetes or of a template that was not replaced.
fn placeholder(text: &str) -> Option<&str> {
    if text.starts_with("~/") {
        return Some("~");
    }
    [("${", "}"), ("$(", ")"), ("{{", "}}")].into_iter().find_map(|(begin, end)| {
        let from = text.find(begin)?;
        let to = text[from..].find(end)? + from + end.len();
        Some(&text[from..to])
    })
}
