//! The alerts reference, from the Prometheus rules in `dashboards/`.

use serde_json::Value;

use super::markdown::{self, code, heading, item, paragraph, sentence};
use super::{page, source};

const TEMPLATE: &str = include_str!("templates/alerts.md.in");

/// All rules of a file in `dashboards/`.
fn rules(file: &str) -> String {
    let path = format!("dashboards/{file}");
    let yaml = source::read(&path);
    let document: Value = serde_saphyr::from_str(&yaml).unwrap_or_else(|error| panic!("{path}: {error}"));
    let mut out = String::new();
    for group in document["groups"].as_array().expect("a rule file has groups") {
        for rule in group["rules"].as_array().expect("a group has rules") {
            match rule["record"].as_str() {
                Some(name) => {
                    out.push_str(&heading(3, &code(name)));
                    out.push_str(&paragraph("This recording rule is used by the alerts below."));
                }
                None => out.push_str(&alert(rule)),
            }
            out.push_str(&markdown::block("promql", field(rule, "/expr")));
        }
    }
    out
}

fn alert(rule: &Value) -> String {
    let runbook = field(rule, "/annotations/runbook");
    let target = runbook.strip_prefix("docs/").expect("a runbook is a page of the manual");
    let description = page::fill(field(rule, "/annotations/description"), placeholder);
    let condition = match rule["for"].as_str() {
        Some(duration) => format!("Fires when the following condition has held for {duration}."),
        None => "Fires as soon as the following condition holds.".to_owned(),
    };
    let mut out = heading(3, field(rule, "/alert"));
    out.push_str(&paragraph(&sentence(field(rule, "/annotations/summary"))));
    out.push_str(&item(&format!("Severity: {}.", field(rule, "/labels/severity"))));
    out.push_str(&item(&format!("Description: {}", sentence(&description))));
    out.push_str(&item(&format!("Runbook: [{target}](../{target}).")));
    out.push_str(&item(&condition));
    out
}

fn field<'a>(rule: &'a Value, pointer: &str) -> &'a str {
    rule.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("this rule lacks {pointer}: {rule}"))
}

/// What the page shows for an expression of a Prometheus template, such as `$labels.job` or `$value | humanize`.
fn placeholder(expression: &str) -> String {
    let name = expression.trim_start_matches('$').trim_start_matches("labels.");
    source::identifier(name).to_uppercase()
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

#[test]
fn template_expressions_become_placeholders() {
    let description = page::fill("Job {{ $labels.job }} has {{ $value | humanize }}.", placeholder);
    assert_eq!(description, "Job JOB has VALUE.");
}
