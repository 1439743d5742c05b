//! Runs the tutorials in `docs/getting-started` as a reader would: every `sh` block in order, in one bash session. Each
//! block must print the `text` block that follows it, or nothing if there is none. [`normalize`] defines which parts of
//! the output may differ from the page.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, mkfifoat};

use super::page;
use super::shell::{Running, Shell};
use crate::support::{consecutive_ports, eventually};

/// Commands that can be repeated until their output matches, because they only read. Splitting at the same key again
/// has no effect either. `kontiki ranges` without a subcommand is repeatable too.
const REPEATABLE: &[&str] = &[
    "cat ",
    "jobs ",
    "kontiki ctl get ",
    "kontiki ctl lease timetolive ",
    "kontiki ctl status",
    "kontiki ranges get ",
    "kontiki ranges list",
    "kontiki ranges scan ",
    "kontiki ranges split ",
    "kontiki ranges stores",
    "kontiki ranges watch ",
];

/// Table columns whose values differ between runs. A store's address depends on the order in which the stores joined.
const VARYING_COLUMNS: &[&str] = &["ADDRESS", "DATA", "LEADER", "LEADERS", "RANGE", "REQUESTS/S", "SIZE"];

/// Phrases in which the text at `*` differs between runs. A final `*` extends to the end of the line.
const VARYING_PHRASES: &[&str] = &[
    // Elections.
    "The leader is m* (",
    "(term *)",
    "placement leader: store *.",
    // Sizes, and a member's position in the log.
    "data * at revision",
    " (* bytes)",
    "It added *:",
    "follower Kontiki * http",
    "Release: * Feature level",
    // Times, durations, and file names that contain a time.
    "committed at or before *: ",
    "ranges as of *. ",
    "ID as of * (",
    "remaining(*s)",
    "heartbeat for *.",
    ": backups/*",
    // The splits for a new keyspace run in the background, so a backup may see only some of them.
    "backup ID of * ranges",
];

/// Reads a path from the named pipe, runs `PATH.sh` in this shell, and writes its output to `PATH.out`. As in a
/// terminal, a failed command does not end the session. If the test dies, the pipe closes and the trap kills the
/// session's process group.
const SESSION: &str = r#"
set +e +o pipefail
trap 'kill -KILL 0' EXIT
while read -r block; do
    source "$block.sh" > "$block.out" 2>&1 < /dev/null
    echo "finished $block.sh"
done < requests
"#;

#[test]
fn the_etcd_store_tutorial_prints_what_its_page_shows() {
    follow("getting-started/etcd-store.md", "2379", "2380");
}

#[test]
fn the_sharded_store_tutorial_prints_what_its_page_shows() {
    follow("getting-started/sharded-store.md", "2381", "2382");
}

/// Runs a tutorial. Each port on its page is one of the two prefixes, followed by the number of a node.
fn follow(path: &str, client_port_prefix: &str, peer_port_prefix: &str) {
    let text = page::read(path);
    assert!(text.contains(client_port_prefix) && text.contains(peer_port_prefix), "{path} uses other ports");
    // The placeholders keep the second replacement from matching the digits that the first one has inserted.
    let text = text.replace(client_port_prefix, "<client>").replace(peer_port_prefix, "<peer>");
    let text = text.replace("<client>", &free_port_prefix()).replace("<peer>", &free_port_prefix());
    let steps = steps(&text);
    assert!(!steps.is_empty(), "{path} has no commands");

    let directory = tempfile::tempdir().unwrap();
    let mut session = Session::start(directory.path());
    for step in &steps {
        session.check(step);
    }
    // A reader who has finished the tutorial must have no processes left.
    session.check(&Step { commands: "jobs -r".to_owned(), output: String::new() });
}

/// Four digits that give a free port when any digit from 1 to 4 is appended.
fn free_port_prefix() -> String {
    // One of the first ten ports ends in 1, and at least three more follow it.
    let ports = consecutive_ports(13);
    let first = ports.into_iter().find(|port| port % 10 == 1).unwrap();
    (first / 10).to_string()
}

/// A block of commands, and the output that the page shows for it.
#[derive(Debug, PartialEq)]
struct Step {
    commands: String,
    output: String,
}

impl Step {
    fn is_repeatable(&self) -> bool {
        let is_listed = |line: &str| REPEATABLE.iter().any(|command| line.starts_with(*command));
        self.commands.lines().all(|line| line == "kontiki ranges" || is_listed(line))
    }
}

fn steps(text: &str) -> Vec<Step> {
    const FENCE: &str = "```sh\n";
    let mut steps = Vec::new();
    for rest in text.split(FENCE).skip(1) {
        let part = format!("{FENCE}{rest}");
        let commands = page::fenced_blocks(&part, "sh").remove(0);
        let output = page::fenced_blocks(&part, "text").join("\n");
        steps.push(Step { commands, output });
    }
    steps
}

/// A bash process that keeps its variables, functions and background jobs from one block to the next. Dropping the
/// session kills bash and all those jobs.
struct Session {
    bash: Running,
    requests: File,
    home: PathBuf,
    blocks_run: usize,
}

impl Session {
    fn start(directory: &Path) -> Session {
        let shell = Shell::new(directory);
        let pipe = shell.home.join("requests");
        mkfifoat(CWD, pipe.as_path(), Mode::RUSR | Mode::WUSR).unwrap();
        // Opening a named pipe only for writing would block until bash opens the other end.
        let requests = File::options().read(true).write(true).open(&pipe).unwrap();
        let bash = shell.start(SESSION);
        Session { bash, requests, home: shell.home.clone(), blocks_run: 0 }
    }

    /// Runs commands, and returns their standard output and standard error.
    fn run(&mut self, commands: &str) -> String {
        self.blocks_run += 1;
        let block = self.home.join(self.blocks_run.to_string());
        let script = block.with_extension("sh");
        std::fs::write(&script, commands).unwrap();
        writeln!(self.requests, "{}", block.display()).unwrap();
        self.bash.line_with(&format!("finished {}", script.display()));
        std::fs::read_to_string(block.with_extension("out")).unwrap()
    }

    /// Runs a step, and fails the test unless the output matches the page.
    fn check(&mut self, step: &Step) {
        // The test harness shows this if the commands hang.
        println!("$ {}", step.commands);
        let expected = normalize(&step.output);
        eventually(|| {
            let output = self.run(&step.commands);
            if normalize(&output) == expected {
                return Ok(());
            }
            let difference = format!("{}\nprints:\n{output}\nbut the page shows:\n{}", step.commands, step.output);
            assert!(step.is_repeatable(), "{difference}");
            Err(difference)
        });
    }
}

/// The lines of an output, without what differs between runs.
fn normalize(output: &str) -> Vec<String> {
    let mut lines = Vec::new();
    // The column titles of the table that the current line belongs to.
    let mut titles: Vec<&str> = Vec::new();
    for line in output.lines() {
        // The width of a table's border depends on its values. Bash reports a killed job at an unpredictable time.
        if line.starts_with("+-") || line.contains(" Killed ") || line.contains(" Terminated ") {
            continue;
        }
        if !line.starts_with('|') {
            titles.clear();
            lines.push(normalize_line(line));
            continue;
        }
        let mut cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        for (cell, title) in cells.iter_mut().zip(&titles) {
            if VARYING_COLUMNS.contains(title) {
                *cell = "*";
            }
        }
        lines.push(cells.join(" | "));
        if titles.is_empty() {
            titles = cells;
        }
    }
    lines.retain(|line| !line.is_empty());
    // `ctl status` sorts the members by ID, and their IDs depend on their ports.
    for members in lines.chunk_by_mut(|line, next| is_member_row(line) && is_member_row(next)) {
        members.sort();
    }
    lines
}

fn is_member_row(line: &str) -> bool {
    ["m1 ", "m2 ", "m3 "].into_iter().any(|name| line.starts_with(name))
}

/// Normalizes a line that is not part of a table.
fn normalize_line(line: &str) -> String {
    // `ctl status` marks the leader with a star and with its role.
    let words: Vec<&str> = line.trim_start_matches('*').split_whitespace().collect();
    // Any member may lead a new tenant, and the tenant may or may not have been opened yet.
    match words[..] {
        ["leader", "m1" | "m2" | "m3" | "none"] => return "leader *".to_owned(),
        ["state", "dormant" | "open"] => return "state *".to_owned(),
        _ => {}
    }
    let mut line = mask_ids(&words.join(" ")).replace("ID leader", "ID follower");
    for phrase in VARYING_PHRASES {
        if let Some(masked) = mask_phrase(&line, phrase) {
            line = masked;
        }
    }
    line
}

/// Replaces IDs and transaction timestamps, which are runs of ten or more decimal or hexadecimal digits, with `ID`.
fn mask_ids(line: &str) -> String {
    let mut masked = String::new();
    for piece in line.split_inclusive(|character: char| !character.is_ascii_hexdigit()) {
        let rest = piece.trim_start_matches(|character: char| character.is_ascii_hexdigit());
        if piece.len() - rest.len() >= 10 {
            masked.push_str("ID");
            masked.push_str(rest);
        } else {
            masked.push_str(piece);
        }
    }
    masked
}

/// Replaces the varying part of a phrase with `*`, if the line contains the phrase.
fn mask_phrase(line: &str, phrase: &str) -> Option<String> {
    let (before, after) = phrase.split_once('*').unwrap();
    let (head, rest) = line.split_once(before)?;
    let tail = if after.is_empty() { "" } else { rest.split_once(after)?.1 };
    Some(format!("{head}{phrase}{tail}"))
}

#[test]
fn each_block_of_commands_is_paired_with_the_output_after_it() {
    let text = "```bash\nskipped\n```\n```sh\nquiet\n```\nThen:\n```sh\na\nb\n```\n\n```text\nout\n```\n";
    let quiet = Step { commands: "quiet".to_owned(), output: String::new() };
    let printing = Step { commands: "a\nb".to_owned(), output: "out".to_owned() };
    assert_eq!(steps(text), [quiet, printing]);
}

#[test]
fn normalizing_hides_only_what_varies() {
    let members = "* m2  02943212f5e2cf73  leader       Kontiki 0.1.4  21 kB  applied 8  http://b\n  \
                   m1  bdae9bbc11dd390d  unreachable  http://a\n";
    assert_eq!(normalize(members), ["m1 ID unreachable http://a", "m2 ID follower Kontiki * http://b"]);

    let table = "+---+\n| RANGE | STATE |\n+---+\n|   104 |    ok |\n+---+\n";
    assert_eq!(normalize(table), ["RANGE | STATE", "* | ok"]);

    let summary = "2 of 3 stores up, 2 ranges, placement leader: store 3.";
    assert_eq!(normalize(summary), ["2 of 3 stores up, 2 ranges, placement leader: store *."]);
}
