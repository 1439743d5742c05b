//! A report that is a list of named figures, for `kontiki bench tenants` and `kubernetes`.

use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_cli::output::print;
use serde::Serialize;

use crate::environment::Environment;

/// A result.
#[derive(Debug, Serialize)]
struct Figure {
    name: String,
    value: f64,
    unit: &'static str,
}

/// The results so far. A run takes minutes, so text is printed as it comes.
#[derive(Debug, Serialize)]
pub struct Report {
    environment: Environment,
    figures: Vec<Figure>,
    #[serde(skip)]
    is_json: bool,
}

impl Report {
    pub fn new(is_json: bool) -> Report {
        Report { environment: Environment::look(), figures: Vec::new(), is_json }
    }

    /// `name` identifies the figure in JSON and must never change. `label` describes it in the text output.
    pub fn add(&mut self, name: &str, label: &str, value: f64, unit: &'static str) {
        if !self.is_json {
            drop(print(format!("{label:<72} {value:>10.2} {unit}\n").as_bytes())); // the run goes on without a reader
        }
        self.figures.push(Figure { name: name.to_owned(), value, unit });
    }

    /// Adds a figure that is `yes` or `no` in the text output, and 1 or 0 in JSON.
    pub fn add_answer(&mut self, name: &str, label: &str, is_yes: bool) {
        if !self.is_json {
            drop(print(format!("{label:<72} {:>10}\n", if is_yes { "yes" } else { "no" }).as_bytes()));
        }
        self.figures.push(Figure { name: name.to_owned(), value: f64::from(u8::from(is_yes)), unit: "" });
    }

    /// Prints the JSON form. The text has been printed already.
    pub fn finish(&self) -> Result<(), Failure> {
        let json = serde_json::to_string(self).map_err(|error| Failure::io(error.to_string()))? + "\n";
        if self.is_json { print(json.as_bytes()).map_err(Failure::io) } else { Ok(()) }
    }

    /// Adds the median and the 99th percentile.
    pub fn add_times(&mut self, name: &str, mut times: Vec<Duration>) {
        times.sort_unstable();
        for (label, percent) in [("median", 50), ("p99", 99)] {
            let time = times.get(times.len() * percent / 100).copied().unwrap_or_default();
            let name = format!("{name}, {label}");
            self.add(&name, &name, time.as_secs_f64() * 1e3, "ms");
        }
    }
}
