//! Shows the progress of long operations on standard error, if that is a terminal.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use kontiki_sync::{Mutex, MutexGuard};
use rustix::termios::tcgetwinsize;

/// Shortest time between two updates.
const REDRAW: Duration = Duration::from_millis(100);
const USUAL_WIDTH: usize = 80;
const BAR: usize = 30;

/// The progress of a piece of work. The line disappears when this is dropped.
pub struct Progress {
    what: &'static str,
    unit: Unit,
    began: Instant,
    is_shown: bool,
    state: Mutex<State>,
}

#[derive(Clone, Copy)]
enum Unit {
    Bytes,
    Steps,
}

#[derive(Clone, Copy, Default)]
struct State {
    position: u64,
    /// Zero if the total is not known.
    total: u64,
    drawn: Option<Instant>,
}

impl Progress {
    /// Work on a number of bytes, which is zero if it is not known.
    pub fn of_bytes(what: &'static str, total: u64) -> Progress {
        Progress::new(what, Unit::Bytes, total)
    }

    /// Work in steps whose number is not known.
    pub fn of_steps(what: &'static str) -> Progress {
        Progress::new(what, Unit::Steps, 0)
    }

    fn new(what: &'static str, unit: Unit, total: u64) -> Progress {
        let moves_cursor = std::env::var_os("TERM").is_some_and(|name| name != "dumb");
        let is_shown = moves_cursor && std::io::stderr().is_terminal();
        Progress { what, unit, began: Instant::now(), is_shown, state: Mutex::new(State { total, ..State::default() }) }
    }

    /// Sets the finished part.
    pub fn reach(&self, position: u64) {
        self.change(|state| state.position = position);
    }

    /// Adds to the finished part.
    pub fn advance(&self, by: u64) {
        self.change(|state| {
            state.position += by;
            if state.total != 0 {
                state.total = state.total.max(state.position); // the total was only an estimate
            }
        });
    }

    /// Corrects the total.
    pub fn expect(&self, total: u64) {
        self.change(|state| state.total = total);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        if !self.is_shown {
            return;
        }
        let mut state = self.state();
        change(&mut state);
        if state.drawn.is_none_or(|drawn| drawn.elapsed() >= REDRAW) {
            state.drawn = Some(Instant::now());
            let width = tcgetwinsize(std::io::stderr()).map_or(0, |size| usize::from(size.ws_col));
            let width = if width == 0 { USUAL_WIDTH } else { width };
            let line = line(self.what, self.unit, *state, self.began.elapsed());
            let line: String = line.chars().take(width - 1).collect();
            let _ = write!(std::io::stderr(), "\r\x1b[K{line}");
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.state().drawn.is_some() {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

fn line(what: &str, unit: Unit, state: State, elapsed: Duration) -> String {
    let State { position, total, .. } = state;
    if let Unit::Steps = unit {
        return format!("{what} {position}");
    }
    let per_second = position as f64 / elapsed.as_secs_f64().max(0.001);
    let rate = bytes(per_second as u64);
    if total == 0 {
        return format!("{what} {} ({rate}/s)", bytes(position));
    }
    let share = (position as f64 / total as f64).min(1.0);
    let done = (share * BAR as f64) as usize;
    let left = total.saturating_sub(position) as f64 / per_second.max(1.0);
    let bar = format!("{}{}", "#".repeat(done), "-".repeat(BAR - done));
    format!("{what} {bar} {} of {} ({rate}/s, {left:.0} s left)", bytes(position), bytes(total))
}

/// A size with a unit that a person can read.
fn bytes(number: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if number < 1024 {
        return format!("{number} B");
    }
    let mut size = number as f64 / 1024.0;
    let mut unit = 0;
    while size >= 1024.0 && unit + 1 < UNITS.len() {
        size /= 1024.0;
        unit += 1;
    }
    format!("{size:.1} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(unit: Unit, position: u64, total: u64) -> String {
        line("saving", unit, State { position, total, drawn: None }, Duration::from_secs(2))
    }

    #[test]
    fn a_line_has_what_is_known() {
        assert_eq!(shown(Unit::Steps, 7, 0), "saving 7");
        assert_eq!(shown(Unit::Bytes, 10 << 20, 0), "saving 10.0 MiB (5.0 MiB/s)");
        let half = "saving ###############--------------- 10.0 MiB of 20.0 MiB (5.0 MiB/s, 2 s left)";
        assert_eq!(shown(Unit::Bytes, 10 << 20, 20 << 20), half);
        assert!(shown(Unit::Bytes, 0, 1 << 30).contains("0 B of 1.0 GiB"));
        assert!(shown(Unit::Bytes, 30, 20).contains(&"#".repeat(BAR)));
    }

    #[test]
    fn sizes_have_the_unit_that_fits() {
        let sizes = [0, 1023, 1024, 1536, 1 << 40, u64::MAX].map(bytes);
        assert_eq!(sizes, ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "1.0 TiB", "16384.0 PiB"]);
    }
}
