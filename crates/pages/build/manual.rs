//! Renders the operator's pages of the manual as HTML.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

const DIRECTORIES: [&str; 3] = ["docs/concepts", "docs/etcd", "docs/sharded"];
const SINGLE_PAGES: [&str; 6] = [
    "docs/audit.md",
    "docs/deploy.md",
    "docs/hardware.md",
    "docs/monitoring.md",
    "docs/reference/configuration.md",
    "docs/reference/limits.md",
];

/// Writes the pages to `out`. Returns the path under which each is served, and its file.
pub fn render(repository: &Path, out: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for directory in DIRECTORIES {
        crate::collect(&repository.join(directory), &format!("{directory}/"), &mut found)?;
    }
    for path in DIRECTORIES.iter().chain(&SINGLE_PAGES) {
        println!("cargo::rerun-if-changed={}", repository.join(path).display());
    }
    let found = found.into_iter().map(|(path, _)| path).filter(|path| path.ends_with(".md"));
    let pages: BTreeSet<String> = found.chain(SINGLE_PAGES.map(str::to_owned)).collect();
    let mut files = Vec::new();
    for page in &pages {
        let file = out.join(page.replace('/', "-"));
        std::fs::write(&file, html(page, &std::fs::read_to_string(repository.join(page))?, &pages))?;
        files.push((page.replace(".md", ".html"), file));
    }
    Ok(files)
}

fn html(page: &str, markdown: &str, pages: &BTreeSet<String>) -> String {
    let root = "../".repeat(page.matches('/').count());
    let mut events: Vec<Event<'_>> = Parser::new_ext(markdown, Options::ENABLE_TABLES).collect();
    add_anchors(&mut events);
    let mut is_link_kept = true;
    events.retain_mut(|event| match event {
        Event::Start(Tag::Link { dest_url, .. }) => {
            let target = resolve(page, dest_url, &root, pages);
            is_link_kept = target.is_some();
            *dest_url = target.unwrap_or_default().into();
            is_link_kept
        }
        Event::End(TagEnd::Link) => is_link_kept,
        // Only the description of a picture remains.
        Event::Start(Tag::Image { .. }) | Event::End(TagEnd::Image) => false,
        _ => true,
    });
    let title = markdown.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or(page);
    let title = title.replace('&', "&amp;").replace('<', "&lt;");
    let mut html = format!(
        r#"<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title><link rel="icon" href="data:,">
<link rel="stylesheet" href="{root}common/theme.css"><link rel="stylesheet" href="{root}common/manual.css">
<main class="manual"><nav><a href="{root}">Back to the console</a></nav>
"#
    );
    pulldown_cmark::html::push_html(&mut html, events.into_iter());
    html + "</main></html>\n"
}

/// Gives each heading the anchor that it has on the manual's site.
fn add_anchors(events: &mut [Event<'_>]) {
    for position in 0..events.len() {
        let (Event::Start(Tag::Heading { id, .. }), rest) =
            events[position..].split_first_mut().expect("it is not empty")
        else {
            continue;
        };
        let mut anchor = String::new();
        for event in rest.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_)))) {
            if let Event::Text(text) | Event::Code(text) = event {
                anchor += &text.to_lowercase().replace(' ', "-");
            }
        }
        anchor.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
        *id = Some(anchor.into());
    }
}

/// `None` if the link leads to a file that is not served.
fn resolve(page: &str, link: &str, root: &str, pages: &BTreeSet<String>) -> Option<String> {
    if link.contains("://") {
        return Some(link.to_owned());
    }
    let (path, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
    let mut segments: Vec<&str> = page.split('/').collect();
    if !path.is_empty() {
        segments.pop();
    }
    for segment in path.split('/').filter(|segment| !["", "."].contains(segment)) {
        if segment == ".." {
            segments.pop();
        } else {
            segments.push(segment);
        }
    }
    let target = segments.join("/");
    pages.contains(&target).then(|| format!("{root}{}{anchor}", target.replace(".md", ".html")))
}
