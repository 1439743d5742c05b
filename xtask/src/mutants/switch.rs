//! Reports which change of the source is switched on in this process.

use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// All numbers are below this one.
const LIMIT: u32 = 1 << 24;

enum Mode {
    /// This change is on. None has the number 0.
    One(u32),
    /// All are off, and the numbers of those that are reached are written down.
    Record(File),
}

static MODE: LazyLock<Mode> = LazyLock::new(|| {
    if let Some(path) = std::env::var_os("KONTIKI_MUTANTS_REACHED") {
        let file = File::options().append(true).create(true).open(path);
        return Mode::Record(file.expect("the list of reached changes can be written"));
    }
    let number = std::env::var("KONTIKI_MUTANT").ok();
    Mode::One(number.map_or(0, |number| number.parse().expect("KONTIKI_MUTANT is a number")))
});
/// The change that is on, or `LIMIT` if `MODE` must be asked.
static ONE: AtomicU32 = AtomicU32::new(LIMIT);
static REACHED: [AtomicBool; LIMIT as usize] = [const { AtomicBool::new(false) }; LIMIT as usize];

/// True if the change with this number is switched on.
#[inline]
pub fn on(number: u32) -> bool {
    match ONE.load(Ordering::Relaxed) {
        LIMIT => !REACHED[number as usize].load(Ordering::Relaxed) && ask(number),
        one => one == number,
    }
}

#[cold]
#[inline(never)]
fn ask(number: u32) -> bool {
    match &*MODE {
        Mode::One(one) => {
            ONE.store(*one, Ordering::Relaxed);
            *one == number
        }
        Mode::Record(file) => {
            REACHED[number as usize].store(true, Ordering::Relaxed);
            // Without an allocation, because some tests count them.
            let mut line = [0; 9];
            writeln!(&mut line[..], "{number:08}").expect("a number has eight digits");
            let mut file = file;
            file.write_all(&line).expect("the list of reached changes can be written");
            false
        }
    }
}
