//! The files of three pages, embedded in the program: the playground, where people try Raft on simulated clusters, the
//! console of a real cluster, and the console of a sharded store.
//!
//! All pages are plain files that any web server can serve. They use the same files in `common/`.

pub mod console;
pub mod manual;
pub mod playground;
pub mod ranges;

/// A file of a page.
#[derive(Clone, Copy, Debug)]
pub struct File {
    /// Its path below the page's address.
    pub path: &'static str,
    /// Its content.
    pub bytes: &'static [u8],
}

impl File {
    /// The value of the header `content-type`.
    #[must_use]
    pub fn content_type(&self) -> &'static str {
        match self.path.rsplit_once('.') {
            Some((_, "html")) => "text/html; charset=utf-8",
            Some((_, "css")) => "text/css; charset=utf-8",
            Some((_, "js")) => "text/javascript; charset=utf-8",
            Some((_, "json")) => "application/json",
            Some((_, "svg")) => "image/svg+xml",
            Some((_, "wasm")) => "application/wasm",
            _ => "application/octet-stream",
        }
    }
}

/// The file at this path. An empty path is the page itself.
#[must_use]
pub fn find(files: &'static [File], path: &str) -> Option<&'static File> {
    let path = if path.is_empty() { "index.html" } else { path };
    files.iter().find(|file| file.path == path)
}

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
