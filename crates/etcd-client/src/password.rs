//! Reads passwords from the terminal, without showing them, or from standard input.

use std::io::{BufRead, IsTerminal, Write, stderr, stdin};

use kontiki_cli::Failure;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// Asks for a new password twice.
pub fn choose(name: &str) -> Result<String, Failure> {
    let password = ask(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    if password != ask(&format!("Type password of {name} again for confirmation: "))? {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(password)
}

/// Asks for a password. If standard input is not a terminal, the next line of it is the password.
pub fn ask(prompt: &str) -> Result<String, Failure> {
    let failed = |error: std::io::Error| Failure::arguments(format!("failed to ask password: {error}"));
    let say = || stderr().write_all(prompt.as_bytes()).and_then(|()| stderr().flush()).map_err(failed);
    if !stdin().is_terminal() {
        say()?;
        let mut line = String::new();
        stdin().lock().read_line(&mut line).map_err(failed)?;
        eprintln!();
        return Ok(without_mark(&line).trim_end_matches(['\r', '\n']).to_string());
    }
    // The terminal stops showing input before the prompt appears. What was typed earlier is kept.
    let quiet = Quiet::begin().map_err(failed)?;
    say()?;
    let typed = read_typed(stdin().lock());
    drop(quiet);
    eprintln!();
    typed.map_err(failed)?.ok_or_else(|| Failure::interrupted("interrupted"))
}

/// The first word of standard input.
pub fn word_of_stdin() -> Result<String, Failure> {
    let mut line = String::new();
    let read = stdin().lock().read_line(&mut line);
    read.map_err(|error| Failure::input(format!("cannot read the password: {error}")))?;
    Ok(without_mark(&line).split_whitespace().next().unwrap_or_default().to_string())
}

/// The text without a byte order mark (U+FEFF), which some editors and shells write at the beginning.
pub fn without_mark(line: &str) -> &str {
    line.strip_prefix('\u{feff}').unwrap_or(line)
}

/// A terminal that does not show input and passes on each key immediately. Dropping the value restores it.
struct Quiet(Termios);

impl Quiet {
    fn begin() -> std::io::Result<Quiet> {
        let before = tcgetattr(stdin())?;
        let mut quiet = before.clone();
        // Without ISIG, Ctrl-C does not end the process, which would leave a terminal that shows no input.
        quiet.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
        tcsetattr(stdin(), OptionalActions::Now, &quiet)?;
        Ok(Quiet(before))
    }
}

impl Drop for Quiet {
    fn drop(&mut self) {
        // If the terminal has been closed, nothing is left to restore.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

/// Reads keys up to Enter. Returns none after Ctrl-C.
fn read_typed(input: impl BufRead) -> std::io::Result<Option<String>> {
    const CTRL_C: u8 = 0x03;
    const CTRL_D: u8 = 0x04;
    const BACKSPACE: [u8; 2] = [0x08, 0x7f];
    let mut typed = Vec::new();
    for byte in input.bytes() {
        match byte? {
            CTRL_C => return Ok(None),
            b'\n' | b'\r' | CTRL_D => break,
            byte if BACKSPACE.contains(&byte) => {
                // Remove all bytes of the last character.
                while typed.pop().is_some_and(|byte: u8| byte & 0xc0 == 0x80) {}
            }
            byte => typed.push(byte),
        }
    }
    let text = String::from_utf8(typed);
    text.map(Some).map_err(|_| std::io::Error::other("the password is not valid UTF-8"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn keys_become_a_password() {
        let typed = |keys: &str| read_typed(keys.as_bytes()).unwrap();
        assert_eq!(typed("secret\nmore").unwrap(), "secret");
        assert_eq!(typed("seé\u{7f}cret\r").unwrap(), "secret");
        assert_eq!(typed("x\u{8}\u{8}ok\n").unwrap(), "ok");
        assert_eq!(typed("se\u{3}cret\n"), None);
    }
}
