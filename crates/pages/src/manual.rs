//! The operator's pages of the manual, as HTML. Both consoles serve them below `/ui/`, so that a finding can link to its runbook.
//!
//! The page `docs/deploy.md` has the path `docs/deploy.html`.

use crate::File;

include!(concat!(env!("OUT_DIR"), "/manual.rs"));

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use super::*;
    use crate::find;

    fn page(path: &str) -> &'static str {
        str::from_utf8(find(FILES, path).unwrap_or_else(|| panic!("{path} is not served")).bytes).unwrap()
    }

    #[test]
    fn the_runbook_of_every_finding_is_served() {
        let tables = Path::new(env!("CARGO_MANIFEST_DIR")).join("../health/src/runbooks.rs");
        let tables = std::fs::read_to_string(tables).unwrap();
        let paths: Vec<&str> =
            tables.split('"').filter(|part| part.starts_with("docs/") && part.ends_with(".md")).collect();
        assert!(paths.len() > 50);
        paths.iter().for_each(|path| assert!(page(&path.replace(".md", ".html")).contains("<h1"), "{path}"));
    }

    #[test]
    fn every_link_leads_to_a_page_and_an_anchor_that_are_served() {
        for file in FILES {
            let root = "../".repeat(file.path.matches('/').count());
            for link in page(file.path).split("<a href=\"").skip(1).map(|rest| rest.split_once('"').unwrap().0) {
                let Some(link) = link.strip_prefix(&root).filter(|link| !link.is_empty()) else {
                    assert!(link.starts_with("http") || link == root, "{}: {link}", file.path);
                    continue;
                };
                let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
                let has_anchor = page(path).contains(&format!("id=\"{anchor}\""));
                assert!(anchor.is_empty() || has_anchor, "{}: {link}", file.path);
            }
        }
    }
}
