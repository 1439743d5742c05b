//! Writes `docs/etcd/compatibility.md`, which lists the differences from etcd, and `tests/compatibility.md`, which
//! lists every call, flag, path, command and metric of etcd. The names come from etcd's lists under `etcd/`. The rest
//! comes from the tables in the code, or from `notes.txt`. `cargo xtask compatibility` writes both files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use clap::CommandFactory as _;
use kontiki_etcd_member::flags::{self, Effect};

use crate::reference::markdown;
use crate::reference::page::compare_or_write;

const CALLS: &str = include_str!("compatibility/etcd/rpcs.txt");
const FLAGS: &str = include_str!("compatibility/etcd/flags.txt");
const GATES: &str = include_str!("compatibility/etcd/gates.txt");
const ENDPOINTS: &str = include_str!("compatibility/etcd/endpoints.txt");
const COMMANDS: &str = include_str!("compatibility/etcd/commands.txt");
const METRICS: &str = include_str!("compatibility/etcd/metrics.txt");
const NOTES: &str = include_str!("compatibility/notes.txt");
const INTRODUCTION: &str = include_str!("compatibility/introduction.md.in");
const HEADER: &str = "| Name | Supported | Notes |\n|---|---|---|";
const NOTICE: &str = "This page is generated from the code by `cargo xtask compatibility`. Do not edit it by hand.";

/// What a row says about a name.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Verdict {
    /// `yes`, `differs` or `no`.
    word: &'static str,
    /// The explanation; empty for a plain yes.
    remark: String,
}

impl Verdict {
    fn yes() -> Verdict {
        Verdict { word: "yes", remark: String::new() }
    }

    fn differs(remark: impl Into<String>) -> Verdict {
        Verdict { word: "differs", remark: remark.into() }
    }

    fn no(remark: impl Into<String>) -> Verdict {
        Verdict { word: "no", remark: remark.into() }
    }
}

/// The notes, each by its kind of row and its name: `kind | name | word | remark`.
#[derive(Default)]
struct Notes {
    rows: BTreeMap<(&'static str, &'static str), Verdict>,
    used: BTreeSet<(&'static str, &'static str)>,
}

impl Notes {
    fn read() -> Notes {
        let mut notes = Notes::default();
        for line in lines(NOTES) {
            let parts: Vec<&str> = line.split('|').map(str::trim).collect();
            let [kind, name, word, remark] = parts[..] else { panic!("not kind | name | word | remark: {line}") };
            let verdict = match word {
                "differs" => Verdict::differs(remark),
                "no" => Verdict::no(remark),
                other => panic!("{other:?} is neither differs nor no: {line}"),
            };
            assert!(!remark.is_empty(), "a note says why: {line}");
            assert!(notes.rows.insert((kind, name), verdict).is_none(), "noted twice: {line}");
        }
        notes
    }

    /// The note about a row or, without one, the information from the tables.
    fn or(&mut self, kind: &'static str, name: &str, tables: impl FnOnce() -> Verdict) -> Verdict {
        let Some((key, verdict)) = self.rows.iter().find(|((of, row), _)| *of == kind && *row == name) else {
            return tables();
        };
        self.used.insert(*key);
        verdict.clone()
    }
}

/// The lines of a list, without its comments.
fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// A table of the page.
struct Table {
    title: &'static str,
    introduction: &'static str,
    rows: Vec<(String, Verdict)>,
}

fn tables(notes: &mut Notes) -> Vec<Table> {
    let (calls, endpoints, flags) = (calls(notes), endpoints(notes), flags_table(notes));
    let (commands, metrics) = (commands(notes), metrics(notes));
    vec![calls, endpoints, commands, flags, gates(), metrics]
}

fn calls(notes: &mut Notes) -> Table {
    let served: BTreeMap<&str, &[&str]> = kontiki_server::calls().collect();
    let mut rows = Vec::new();
    for line in lines(CALLS) {
        let mut words = line.split(' ');
        let path = words.next().unwrap_or_default();
        let gateway: Vec<&str> = words.collect();
        let verdict = notes.or("call", path, || match served.get(path) {
            Some(paths) if *paths == gateway.as_slice() => Verdict::yes(),
            Some(paths) => {
                Verdict::differs(format!("served at the gateway paths {paths:?}, whereas etcd uses {gateway:?}"))
            }
            None => Verdict::no("not implemented"),
        });
        let also = gateway.iter().map(|path| format!(", POST {path}")).collect::<String>();
        rows.push((format!("{path}{also}"), verdict));
    }
    let introduction = "Each method is listed with its path in the JSON gateway, if it has one.";
    Table { title: "gRPC methods", introduction, rows }
}

fn endpoints(notes: &mut Notes) -> Table {
    let rows = lines(ENDPOINTS).map(|path| (path.to_owned(), notes.or("endpoint", path, Verdict::yes))).collect();
    Table {
        title: "HTTP endpoints",
        introduction: "The health checks, `/version` and `/metrics` work as in etcd.",
        rows,
    }
}

fn flags_table(notes: &mut Notes) -> Table {
    let mut rows = Vec::new();
    for line in lines(FLAGS) {
        let name = line.split(' ').next().unwrap_or_default();
        let verdict = notes.or("flag", name, || match flags::find(name).map(|flag| flag.effect) {
            Some(Effect::Used) => Verdict::yes(),
            Some(Effect::Differs(how)) => Verdict::differs(how),
            Some(Effect::Idle(why)) => Verdict::differs(format!("accepted but has no effect: {why}")),
            Some(Effect::Refused(why)) => Verdict::no(format!("rejected: {why}")),
            Some(Effect::Own) => unreachable!("--{name} stands in the list of etcd's flags"),
            None => Verdict::no("unknown"),
        });
        rows.push((format!("--{name}"), verdict));
    }
    let introduction = "Kontiki reads the server flags of etcd 3.5 to 3.7, their `ETCD_…` environment variables and \
                        etcd's configuration file. To validate a configuration, run `kontiki server --check-config`. \
                        If you move back to etcd, remove Kontiki's [additional \
                        flags](../reference/commands/server.md), because etcd does not start with them.";
    Table { title: "Flags", introduction, rows }
}

fn gates() -> Table {
    let verdict = |name: &str| match flags::FEATURE_GATES.iter().find(|gate| gate.name == name) {
        Some(gate) if gate.differs.is_empty() => Verdict::yes(),
        Some(gate) => Verdict::differs(format!("accepted but has no effect: {}", gate.differs)),
        None => Verdict::no("unknown"),
    };
    let rows = lines(GATES).map(|name| (name.to_owned(), verdict(name))).collect();
    Table { title: "Feature gates", introduction: "`--feature-gates` accepts all of etcd's gates.", rows }
}

fn commands(notes: &mut Notes) -> Table {
    let ours = our_commands();
    let mut rows = Vec::new();
    for name in lines(COMMANDS) {
        let verdict = notes.or("command", name, || {
            let bare = name.split_once(' ').map_or("", |(_, rest)| rest);
            if ours.contains(bare) { Verdict::yes() } else { Verdict::no("not implemented") }
        });
        rows.push((name.to_owned(), verdict));
    }
    let introduction = "The original `etcdctl` works with Kontiki. `kontiki ctl` implements the commands of `etcdctl` \
                        and `etcdutl`, and the `kontiki` binary behaves like either tool when it is invoked through a \
                        link with that name. See [Differences from etcdctl](ctl.md#differences-from-etcdctl) for \
                        retries, exit codes and output.";
    Table { title: "Commands", introduction, rows }
}

/// Every command of `kontiki ctl`, as words.
fn our_commands() -> BTreeSet<String> {
    let program = crate::Arguments::command();
    let ctl = program.find_subcommand("ctl").expect("the program has the command ctl");
    let mut found = BTreeSet::new();
    collect(ctl, "", &mut found);
    found
}

fn collect(command: &clap::Command, before: &str, found: &mut BTreeSet<String>) {
    for inner in command.get_subcommands() {
        for name in std::iter::once(inner.get_name()).chain(inner.get_all_aliases()) {
            let words = format!("{before}{name}");
            collect(inner, &format!("{words} "), found);
            found.insert(words);
        }
    }
}

fn metrics(notes: &mut Notes) -> Table {
    let mut rows = Vec::new();
    for name in lines(METRICS) {
        let verdict = match kontiki_server::metric_families().find(|family| family.name == name) {
            Some(family) if family.note.is_empty() => Verdict::yes(),
            Some(family) => Verdict::differs(family.note),
            None if name.starts_with("go_") => Verdict::no("Kontiki has no Go runtime"),
            None => notes.or("metric", name, || Verdict::no("not implemented")),
        };
        rows.push((name.to_owned(), verdict));
    }
    let introduction = "Kontiki exports etcd's metrics under the same names. The [metrics \
                        reference](../reference/metrics.md) also describes Kontiki's own metrics.";
    Table { title: "Metrics", introduction, rows }
}

/// The names that do not behave as in etcd, grouped by their verdict.
fn differences(table: &Table) -> Vec<(&Verdict, Vec<&str>)> {
    let mut groups: Vec<(&Verdict, Vec<&str>)> = Vec::new();
    for (name, verdict) in table.rows.iter().filter(|(_, verdict)| verdict.word != "yes") {
        match groups.iter().position(|group| group.0 == verdict) {
            Some(index) => groups[index].1.push(name.as_str()),
            None => groups.push((verdict, vec![name.as_str()])),
        }
    }
    groups
}

/// The page of the manual.
fn page(tables: &[Table]) -> String {
    let mut out = String::from(INTRODUCTION);
    for table in tables {
        let count = |word| table.rows.iter().filter(|(_, verdict)| verdict.word == word).count();
        let _ = writeln!(out, "| {} | {} | {} | {} |", table.title, count("yes"), count("differs"), count("no"));
    }
    for table in tables {
        let _ = writeln!(out, "\n## {}\n\n{}\n\n{HEADER}", table.title, table.introduction);
        for (verdict, names) in differences(table) {
            let remark = markdown::cell(&verdict.remark);
            let _ = writeln!(out, "| `{}` | {} | {remark} |", names.join("`, `"), verdict.word);
        }
    }
    format!("{out}\n---\n\n{NOTICE}\n")
}

/// One row for each name. `tests/compatibility.rs` compares this list with a running member.
fn complete_list(tables: &[Table]) -> String {
    let mut out = format!("# etcd compatibility: the complete list\n\n{NOTICE}\n");
    for table in tables {
        let _ = writeln!(out, "\n## {}\n\n| Name | Supported |\n|---|---|", table.title);
        for (name, verdict) in &table.rows {
            let _ = writeln!(out, "| `{name}` | {} |", verdict.word);
        }
    }
    out
}

#[test]
fn the_page_says_what_the_code_does() {
    let mut notes = Notes::read();
    let tables = tables(&mut notes);
    let unused: Vec<_> = notes.rows.keys().filter(|key| !notes.used.contains(*key)).collect();
    assert!(unused.is_empty(), "notes of rows that do not exist: {unused:?}");
    compare_or_write("compatibility", "docs/etcd/compatibility.md", &page(&tables));
    compare_or_write("compatibility", "crates/kontiki/tests/compatibility.md", &complete_list(&tables));
}

#[test]
fn every_flag_of_etcd_is_accepted_with_its_default() {
    let mut count = 0;
    for line in lines(FLAGS) {
        let (name, default) = line.split_once(' ').unwrap_or((line, ""));
        let flag = flags::find(name).unwrap_or_else(|| panic!("--{name} is unknown"));
        let word = format!("--{name}={}", if default.is_empty() { flag.default } else { default });
        let read = flags::read(std::slice::from_ref(&word), &[]);
        let Ok(flags::Request::Serve(settings)) = read else { panic!("{word}: {read:?}") };
        let changed = !settings.warnings.is_empty() && !["v2-deprecation"].contains(&name);
        assert!(!changed, "{word} is etcd's default, and yet: {:?}", settings.warnings);
        count += 1;
    }
    assert!(count > 150, "{count}");
}

#[test]
fn flags_that_etcd_does_not_know_say_so() {
    let of_etcd: BTreeSet<&str> = lines(FLAGS).map(|line| line.split(' ').next().unwrap_or_default()).collect();
    let wrong = flags::all().filter(|flag| of_etcd.contains(flag.name) == (flag.effect == Effect::Own));
    assert_eq!(wrong.map(|flag| flag.name).collect::<Vec<_>>(), [""; 0]);
}
