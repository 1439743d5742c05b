//! The HTTP reference.
//!
//! Only the JSON gateway has a table of routes. The other routes are described in the template, and the tests compare
//! that description with the paths in the routers' source, in both directions.

use std::collections::BTreeSet;

use super::{page, source};

const TEMPLATE: &str = include_str!("templates/http.md.in");
/// The heading that separates the routes of the two stores in the template.
const SHARDED_HEADING: &str = "\n## Sharded store\n";
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// The table of the JSON gateway.
fn gateway() -> String {
    let rules = source::function("crates/server/src/access/rules.rs", "rule");
    let mut out = String::from("| Path | gRPC method | Access |\n|---|---|---|\n");
    for (call, paths) in kontiki_server::calls() {
        let method = call.rsplit('/').next().unwrap_or_default();
        for path in paths {
            out.push_str(&format!("| `{path}` | {method} | {} |\n", access(&rules, method)));
        }
    }
    out
}

/// Who may call a gRPC method. `rules` has arms such as `Method::Status | Method::MemberList => Rule::User`.
fn access(rules: &str, method: &str) -> &'static str {
    let mut arms = rules.split("Method::").skip(1);
    let mut arm = arms.find(|arm| source::identifier(arm).eq_ignore_ascii_case(method));
    while let Some(text) = arm {
        if let Some((_, rule)) = text.split_once("Rule::") {
            return match source::identifier(rule) {
                "Everybody" => "anyone",
                "User" => "any user",
                "Root" => "root",
                "Request" => "by request",
                other => panic!("describe the access rule {other}"),
            };
        }
        arm = arms.next();
    }
    panic!("the method {method} has no access rule")
}

/// The string literals in a file that are paths.
fn literal_paths(file: &str) -> Vec<String> {
    let mut paths = source::strings(&source::code(file));
    paths.retain(|path| path.starts_with('/') && !path.contains([' ', '\n', '{']));
    paths
}

fn etcd_paths() -> Vec<String> {
    let mut paths = Vec::new();
    for file in source::rust_files("crates/server/src/web") {
        for path in literal_paths(&file) {
            // The console matches what follows its prefix.
            let is_relative = file.ends_with("/console.rs") && path != "/ui";
            paths.push(if is_relative { format!("/ui{path}") } else { path });
        }
    }
    for route in tenant_routes() {
        paths.push(path_of(&route).to_owned());
    }
    paths
}

/// The routes of the tenant API, from arms such as `(&Method::POST, [name, "undelete"]) =>`.
fn tenant_routes() -> Vec<String> {
    let router = source::function("crates/server/src/web/tenants.rs", "answer");
    let mut routes = Vec::new();
    for arm in router.split("(&Method::").skip(1) {
        let (_, rest) = arm.split_once('[').expect("an arm matches the segments of the path");
        let (segments, _) = rest.split_once(']').expect("the segments end");
        let mut route = format!("{} /tenants", source::identifier(arm));
        for segment in segments.split(", ").filter(|segment| !segment.is_empty()) {
            route.push('/');
            route.push_str(if segment.starts_with('"') { segment.trim_matches('"') } else { "NAME" });
        }
        routes.push(route);
    }
    routes
}

fn sharded_paths() -> Vec<String> {
    let mut paths = Vec::new();
    for file in source::rust_files("crates/tikv/src/web") {
        paths.extend(literal_paths(&file));
    }
    // The console has arms such as `Some("state") =>`.
    let console = source::function("crates/tikv/src/web/console.rs", "respond");
    for arm in console.split("Some(\"").skip(1) {
        paths.push(format!("/ui/{}", arm.split('"').next().unwrap_or_default()));
    }
    // The keyspace API has arms such as `["", name, "config"] =>`.
    let keyspaces = source::function("crates/tikv/src/web/keyspaces.rs", "answer");
    for arm in keyspaces.lines().map(str::trim).filter(|line| line.starts_with("[\"")) {
        paths.push(format!("/pd/api/v2/keyspaces{}", source::strings(arm).join("/")));
    }
    // PD's API has arms such as `("version" | "status", "") =>` and `("store", id) =>`.
    let pd = source::function("crates/tikv/src/web/pd.rs", "answer");
    for line in pd.lines().map(str::trim).filter(|line| line.starts_with("(\"")) {
        let Some((pattern, _)) = line.split_once(") =>") else { continue };
        let (first, last) = pattern.rsplit_once(", ").expect("an arm matches two parts of the path");
        let last = source::strings(last).concat();
        for first in source::strings(first) {
            paths.push(format!("/pd/api/v1/{first}/{last}").trim_end_matches('/').to_owned());
        }
    }
    paths
}

/// The routes in a part of the template, which writes them as `GET /path`.
fn documented(text: &str) -> Vec<&str> {
    let mut routes: Vec<&str> = text.split('`').skip(1).step_by(2).collect();
    routes.retain(|span| span.split_once(" /").is_some_and(|(method, _)| METHODS.contains(&method)));
    routes
}

fn path_of(route: &str) -> &str {
    route.split_once(' ').map_or(route, |(_, path)| path)
}

/// The segments of a path, without placeholders such as `NAME`.
fn fixed_segments(path: &str) -> Vec<&str> {
    path.split('/').filter(|segment| segment.contains(|letter: char| letter.is_ascii_lowercase())).collect()
}

/// The paths that are only in the code, and the routes that are only in the text.
fn differences(in_code: &[String], text: &str) -> BTreeSet<String> {
    let routes = documented(text);
    let mut found = BTreeSet::new();
    for path in in_code {
        // A router matches a path that ends with a slash as a prefix.
        let is_prefix = path.ends_with('/') && routes.iter().any(|route| path_of(route).starts_with(path.as_str()));
        if !is_prefix && !routes.iter().any(|route| fixed_segments(path_of(route)) == fixed_segments(path)) {
            found.insert(format!("not described: {path}"));
        }
    }
    for route in routes {
        if !in_code.iter().any(|path| fixed_segments(path) == fixed_segments(path_of(route))) {
            found.insert(format!("not served: {route}"));
        }
    }
    found
}

#[test]
fn the_page_is_up_to_date() {
    page::finish("docs/reference/http.md", &page::fill(TEMPLATE, |_| gateway()));
}

#[test]
fn the_template_describes_exactly_the_routes_of_the_etcd_store() {
    let (text, _) = TEMPLATE.split_once(SHARDED_HEADING).expect("the template has a part for each store");
    let differences = differences(&etcd_paths(), text);
    assert!(differences.is_empty(), "update http.md.in: {differences:#?}");
    for route in tenant_routes() {
        assert!(documented(text).contains(&route.as_str()), "describe {route} in http.md.in");
    }
}

#[test]
fn the_template_describes_exactly_the_routes_of_the_sharded_store() {
    let (_, text) = TEMPLATE.split_once(SHARDED_HEADING).expect("the template has a part for each store");
    let differences = differences(&sharded_paths(), text);
    assert!(differences.is_empty(), "update http.md.in: {differences:#?}");
}

#[test]
fn a_missing_route_and_an_invented_route_are_noticed() {
    let in_code = ["/a", "/a/", "/b"].map(str::to_owned);
    let found = Vec::from_iter(differences(&in_code, "`GET /a/NAME` and `PUT /c`"));
    assert_eq!(found, ["not described: /b", "not served: PUT /c"]);
}
