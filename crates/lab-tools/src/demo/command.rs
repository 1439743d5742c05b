//! The commands that can be typed while the demo runs.

use std::io::BufRead as _;

use tokio::sync::mpsc;

use super::cluster::Action;

/// The list of commands.
pub const HELP: &str = "\
kill N        kill member N (a number such as 1, a name such as m1, or leader)
stop N        shut down member N gracefully
start N       restart member N with its existing data
pause N       suspend the process of member N; resume N continues it
cut N         disconnect member N from its peers; heal N reconnects it
leader        show which member is the leader
table         list all members
quit          exit the demo (same as Ctrl-C)";

/// Which console the demo shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Page {
    Members,
    Stores,
}

/// One command.
#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    /// Do something to a member.
    Act(Action, String),
    /// Print the leader.
    Leader,
    /// Print the table.
    Table,
    /// Print [`HELP`].
    Help,
    /// End the demo.
    Quit,
    /// An empty line.
    Nothing,
}

impl Command {
    /// Reads a line. An error says what to type instead.
    pub fn read(line: &str) -> Result<Command, String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let [word, rest @ ..] = words.as_slice()
            && let Some(action) = action(word)
        {
            return match rest {
                [which] => Ok(Command::Act(action, (*which).to_owned())),
                _ => Err(format!("specify a member, for example: {word} 1")),
            };
        }
        match words.as_slice() {
            [] => Ok(Command::Nothing),
            ["leader"] => Ok(Command::Leader),
            ["table" | "status"] => Ok(Command::Table),
            ["help" | "?"] => Ok(Command::Help),
            ["quit" | "exit" | "q"] => Ok(Command::Quit),
            _ => Err(format!("{line:?} is not a command. The commands are:\n{HELP}")),
        }
    }
}

/// The action with this name.
pub fn action(word: &str) -> Option<Action> {
    Some(match word {
        "kill" => Action::Kill,
        "stop" => Action::Stop,
        "start" | "restart" => Action::Start,
        "pause" => Action::Pause,
        "resume" => Action::Resume,
        "cut" => Action::Cut,
        "heal" => Action::Heal,
        _ => return None,
    })
}

/// Reads the lines of standard input on a separate thread, because such a read cannot be cancelled. Without `wanted`,
/// the channel stays empty.
pub fn read_from_stdin(wanted: bool) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(16);
    if wanted {
        std::thread::spawn(move || {
            for line in std::io::stdin().lock().lines() {
                let Ok(line) = line else { return };
                if sender.blocking_send(line).is_err() {
                    return;
                }
            }
        });
    }
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_commands() {
        assert_eq!(Command::read(" stop  2 "), Ok(Command::Act(Action::Stop, "2".to_owned())));
        assert_eq!(Command::read("start leader"), Ok(Command::Act(Action::Start, "leader".to_owned())));
        assert_eq!(Command::read(""), Ok(Command::Nothing));
        assert_eq!(Command::read("q"), Ok(Command::Quit));
        assert!(Command::read("stop").is_err_and(|problem| problem.contains("stop 1")));
        assert!(Command::read("explode").is_err_and(|problem| problem.contains("stop N")));
    }
}
