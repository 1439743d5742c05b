//! Opens a page in the browser of the desktop, if there is one.

use std::ffi::OsString;
use std::process::{Command, Stdio};

use kontiki_world::platform::browser_opener;

/// Opens the page. Nothing happens without a desktop, over SSH, or in continuous integration.
pub fn open(url: &str) {
    let Some(program) = opener(|name| std::env::var_os(name)) else { return };
    let mut command = Command::new(program);
    command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    std::thread::spawn(move || command.status()); // it may run for as long as the browser
}

/// The program that opens a page, or none if nobody would see it.
fn opener(variable: impl Fn(&str) -> Option<OsString>) -> Option<&'static str> {
    let is_set = |name: &str| variable(name).is_some_and(|value| !value.is_empty());
    if ["CI", "SSH_CONNECTION", "SSH_TTY"].into_iter().any(is_set) { None } else { browser_opener(is_set) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_desktop_with_a_person_gets_a_page() {
        let opened = |set: &[&str]| opener(|name| set.contains(&name).then(|| "1".into()));
        assert!(opened(&["DISPLAY"]).is_some());
        assert_eq!(opened(&["DISPLAY", "CI"]), None);
        assert_eq!(opened(&["DISPLAY", "SSH_TTY"]), None);
    }
}
