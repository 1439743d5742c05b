//! Replays the lessons: scripts of situations that once went wrong, or that could.
//!
//! Each file in `lessons/` begins with a header that describes the situation and the run:
//!
//! ```text
//! # lesson: the situation, in one or more lines
//! # seed: 7
//! # profile: calm
//! # reaches: marks that the run must reach, so that it remains the same situation
//! ```
//!
//! This command shows the run: `kontiki sim --seed 7 --profile calm --script FILE --trace`

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use kontiki_sim::{Lesson, Line, Order, Script, run};

/// This many lines of the trace are shown after a failure.
const SHOWN: usize = 50;

/// The files, by name.
fn files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lessons");
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// Repeats a run with a trace, which makes it slower.
fn end_of_trace(order: &Order) -> VecDeque<Line> {
    let mut last = VecDeque::new();
    let mut keep = |line: &Line| {
        if last.len() == SHOWN {
            last.pop_front();
        }
        last.push_back(line.clone());
    };
    run(order, Some(&mut keep)).unwrap();
    last
}

/// Describes why a lesson fails, with the end of its trace.
fn complaint(text: &str) -> Option<String> {
    let lesson: Lesson = match text.parse() {
        Ok(lesson) => lesson,
        Err(problem) => return Some(problem.to_string()),
    };
    let report = match run(&lesson.order(), None) {
        Ok(report) => report,
        Err(error) => return Some(error.to_string()),
    };
    let missed = lesson.missed(&report);
    match &report.failure {
        None if missed.is_empty() => None,
        None => {
            let reached: Vec<&str> = report.marks.keys().map(String::as_str).collect();
            Some(format!(
                "it no longer tests its situation: it has not reached {missed:?}, but only {}",
                reached.join(", ")
            ))
        }
        Some(failure) => {
            let mut words = format!("{failure}\nthe end of the trace:\n");
            end_of_trace(&lesson.order()).iter().for_each(|line| writeln!(words, "{line}").unwrap());
            Some(words)
        }
    }
}

#[test]
fn lessons_hold() {
    let files = files();
    assert!(!files.is_empty());
    let failed: Vec<String> = std::thread::scope(|scope| {
        let half = files.len().div_ceil(2);
        let threads = files.chunks(half).map(|part| {
            scope.spawn(move || {
                let text = |file: &Path| std::fs::read_to_string(file).unwrap();
                let failed = part.iter().filter_map(|file| Some((file, complaint(&text(file))?)));
                failed.map(|(file, what)| format!("{}: {what}", file.display())).collect::<Vec<_>>()
            })
        });
        threads.collect::<Vec<_>>().into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}

#[test]
fn a_lesson_is_a_script_that_can_be_written_and_read_again() {
    for file in files() {
        assert_eq!(file.extension().and_then(|word| word.to_str()), Some("sim"), "{}", file.display());
        let text = std::fs::read_to_string(&file).unwrap();
        let script: Script = text.parse().unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        assert!(!script.lines.is_empty(), "{} does nothing", file.display());
        assert_eq!(script.to_string().parse(), Ok(script), "{}", file.display());
    }
}

#[test]
fn what_the_seeds_draw_can_be_written_and_read_again() {
    for seed in 0..50 {
        let order = Order { seed, profile: "storm".to_owned(), script: None, planted: 0 };
        let text = kontiki_sim::script(&order).unwrap();
        let again = Order { script: Some(text.clone()), ..order };
        assert_eq!(kontiki_sim::script(&again).unwrap(), text, "seed {seed}");
    }
}

#[test]
fn a_lesson_that_fails_shows_what_led_there() {
    let head = "# lesson: none\n# seed: 1\n# profile: calm\n# reaches: wiped\n";
    assert!(complaint(&head.replace("lesson", "nothing")).unwrap().contains("no line `# lesson: …`"));
    assert!(complaint(&head.replace("calm", "wild")).unwrap().contains("wild"));
    assert!(complaint(&format!("{head}1.0 crash everybody\n")).unwrap().contains("line 5"));
    assert!(complaint(&format!("{head}1.0 kill n1\n")).unwrap().contains("not reached [\"wiped\"]"));
}
