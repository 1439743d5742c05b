//! The alerts reference, from the Prometheus rules in `dashboards/`.

use serde_json::Value;

use super::markdown::{cell, codes, paragraph};
use super::{page, source};

const TEMPLATE: &str = include_str!("templates/alerts.md.in");

/// A table of the alerts in a file in `dashboards/`, followed by the names of its recording rules.
fn rules(file: &str) -> String {
    let path = format!("dashboards/{file}");
    let yaml = source::read(&path);
    let document: Value = serde_saphyr::from_str(&yaml).unwrap_or_else(|error| panic!("{path}: {error}"));
    let mut out = String::from("| Alert | Severity | For | Meaning |\n|---|---|---|---|\n");
    let mut recorded = Vec::new();
    for group in document["groups"].as_array().expect("a rule file has groups") {
        for rule in group["rules"].as_array().expect("a group has rules") {
            match rule["record"].as_str() {
                Some(name) => recorded.push(name),
                None => out.push_str(&row(rule)),
            }
        }
    }
    assert_eq!(out.matches("\n| [").count(), yaml.matches("- alert:").count(), "each alert in {path} needs a row");
    if !recorded.is_empty() {
        out.push_str(&paragraph(&format!("The alerts use these recording rules: {}.", codes(&recorded))));
    }
    out
}

fn row(rule: &Value) -> String {
    let name = field(rule, "/alert");
    let runbook = field(rule, "/annotations/runbook").strip_prefix("docs/").expect("a runbook is a page of the manual");
    let severity = field(rule, "/labels/severity");
    let duration = rule["for"].as_str().unwrap_or("0s");
    let summary = cell(field(rule, "/annotations/summary"));
    format!("| [{name}](../{runbook}) | {severity} | {duration} | {summary} |\n")
}

fn field<'a>(rule: &'a Value, pointer: &str) -> &'a str {
    rule.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("this rule lacks {pointer}: {rule}"))
}

#[test]
fn the_page_describes_every_alert() {
    for path in source::files("dashboards") {
        if let Some(file) = path.strip_prefix("dashboards/").filter(|file| file.ends_with(".yaml")) {
            assert!(TEMPLATE.contains(&["{{", file, "}}"].concat()), "add {file} to alerts.md.in");
        }
    }
    page::finish("docs/reference/alerts.md", &page::fill(TEMPLATE, rules));
}
