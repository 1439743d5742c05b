//! Reads the responses of the storage. Elements are found by their names alone, because Google has another namespace
//! than Amazon, and some storages have none.

use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};

/// Where a list goes on.
#[derive(Debug, PartialEq, Eq)]
pub enum After {
    /// At a token of the storage.
    Token(String),
    /// After this key, if the storage gave no token.
    Key(String),
}

/// A page of a list.
#[derive(Debug)]
pub struct Page {
    /// The keys of files, with their lengths.
    pub files: Vec<(String, u64)>,
    /// The prefixes of directories.
    pub directories: Vec<String>,
    /// None on the last page.
    pub next: Option<After>,
}

/// A storage that is slow sends spaces first, to keep the connection alive.
fn parse(text: &str) -> Option<Document<'_>> {
    Document::parse(text.trim_start()).ok()
}

fn children<'a, 'i>(node: Node<'a, 'i>, name: &str) -> impl Iterator<Item = Node<'a, 'i>> {
    node.children().filter(move |child| child.tag_name().name() == name)
}

/// The text of a child, unless it is missing or empty.
fn text<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    children(node, name).next()?.text().filter(|text| !text.trim().is_empty())
}

/// The ID in the response to the start of an upload.
pub fn upload_id(response: &str) -> Option<String> {
    Some(text(parse(response)?.root_element(), "UploadId")?.trim().to_owned())
}

impl Page {
    /// None if the response is not a list.
    pub fn read(response: &str) -> Option<Page> {
        let document = parse(response)?;
        // A page of another kind, such as that of a proxy, must not be taken for an empty list.
        let root = Some(document.root_element()).filter(|root| root.tag_name().name().starts_with("List"))?;
        let is_encoded = text(root, "EncodingType") == Some("url");
        let decode = |key: &str| match is_encoded {
            true => percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned(),
            false => key.to_owned(),
        };
        let file = |node| Some((decode(text(node, "Key")?), text(node, "Size").unwrap_or("0").trim().parse().ok()?));
        let files: Vec<(String, u64)> = children(root, "Contents").map(file).collect::<Option<_>>()?;
        let prefixes = children(root, "CommonPrefixes").flat_map(|node| children(node, "Prefix"));
        let directories: Vec<String> = prefixes.filter_map(|node| node.text()).map(decode).collect();
        let is_truncated = text(root, "IsTruncated").map(|text| text.trim().eq_ignore_ascii_case("true"));
        let next = match (is_truncated, text(root, "NextContinuationToken")) {
            (Some(false), _) | (None, None) => None,
            (_, Some(token)) => Some(After::Token(token.to_owned())),
            (Some(true), None) => {
                let last = files.iter().map(|(key, _)| key).chain(&directories).max().cloned();
                Some(After::Key(text(root, "NextMarker").map(decode).or(last)?))
            }
        };
        Some(Page { files, directories, next })
    }
}
