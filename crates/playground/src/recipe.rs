//! Recipes: everything that a run follows from, as text.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::command::{Command, CommandError};

/// The first line of every recipe.
const HEAD: &str = "kontiki playground 1";
/// The largest number of members, with those that may be added later.
pub const MEMBERS_MAX: u64 = 7;
const GROUPS_MAX: u64 = 12;
pub const STEPS_MAX: usize = 5_000;
/// Length of a tick, the unit of the core's times.
pub const TICK: Duration = Duration::from_millis(25);
/// The shortest time for which a follower waits for its leader.
pub const ELECTION_TICKS: u32 = 60;
/// A run ends at this time.
pub const END: Duration = Duration::from_secs(3_600);

/// A run. The same recipe always gives the same run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipe {
    /// The seed, from which all random numbers follow.
    pub seed: u64,
    /// Number of initial members.
    pub members: u64,
    /// Number of members that may be added.
    pub spares: u64,
    /// Number of Raft groups.
    pub groups: u64,
    /// Whether candidates first ask if they could win.
    pub pre_vote: bool,
    /// After this many entries, a member makes a snapshot and compacts its log.
    pub snapshot_after: u64,
    /// The rule that is switched off.
    pub rule: Rule,
    /// What was done, in order.
    pub steps: Vec<Step>,
}

/// Something that was done at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// When.
    pub at: Duration,
    /// What.
    pub command: Command,
}

/// A rule of Raft that can be switched off, to see what it is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rule {
    /// All rules are followed.
    #[default]
    None,
    /// A member writes to its disk before it replies.
    PersistBeforeReply,
    /// Members wait for a leader for different times.
    RandomTimeouts,
    /// A member votes only for candidates whose log is at least as complete as its own.
    NewestLogWins,
    /// A leader commits by counting only entries of its own term.
    OnlyOwnTerm,
    /// Old entries are replaced by snapshots.
    Compaction,
}

impl Rule {
    const ALL: [(Rule, &'static str); 6] = [
        (Rule::None, "none"),
        (Rule::PersistBeforeReply, "persist-before-reply"),
        (Rule::RandomTimeouts, "random-timeouts"),
        (Rule::NewestLogWins, "newest-log-wins"),
        (Rule::OnlyOwnTerm, "only-own-term"),
        (Rule::Compaction, "compaction"),
    ];

    /// Its name in a recipe.
    #[must_use]
    pub fn name(self) -> &'static str {
        Rule::ALL.iter().find(|(rule, _)| *rule == self).map_or("", |(_, name)| name)
    }

    /// The number of the planted bug that breaks this rule in the core; zero if the core stays as it is.
    pub(crate) fn planted(self) -> u8 {
        match self {
            Rule::None | Rule::Compaction => 0,
            Rule::PersistBeforeReply => 68,
            Rule::RandomTimeouts => 66,
            Rule::NewestLogWins => 67,
            Rule::OnlyOwnTerm => 13,
        }
    }
}

/// Why a text is not a recipe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecipeError {
    /// The first line is missing.
    #[error("invalid recipe (simulation script): the first line must be `{HEAD}`")]
    NotARecipe,
    /// A newer version wrote it.
    #[error("this recipe (simulation script) uses format {0}, but this playground supports only format 1")]
    OtherFormat(String),
    /// A line cannot be read.
    #[error("line {line}: {problem}")]
    Line {
        /// The number of the line, beginning with one.
        line: usize,
        /// What is wrong with it.
        problem: String,
    },
}

impl Default for Recipe {
    fn default() -> Recipe {
        Recipe {
            seed: 1,
            members: 3,
            spares: 0,
            groups: 1,
            pre_vote: true,
            snapshot_after: 20,
            rule: Rule::None,
            steps: Vec::new(),
        }
    }
}

impl Recipe {
    /// Adds a step after all others that are not later.
    pub fn add(&mut self, step: Step) {
        let place = self.steps.partition_point(|other| other.at <= step.at);
        self.steps.insert(place, step);
    }

    fn read(&mut self, line: &str) -> Result<(), String> {
        let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let rest = rest.trim();
        if word.starts_with(|first: char| first.is_ascii_digit()) {
            let at = time(word).ok_or_else(|| format!("`{word}` is not a time in seconds, up to 3600"))?;
            if self.steps.len() >= STEPS_MAX {
                return Err(format!("too many steps: a simulation run can have at most {STEPS_MAX}"));
            }
            let command = rest.parse().map_err(|error: CommandError| error.to_string())?;
            self.add(Step { at, command });
            return Ok(());
        }
        let number = |least: u64, most: u64| match rest.parse() {
            Ok(number) if (least..=most).contains(&number) => Ok(number),
            _ => Err(format!("`{word}` must be a number from {least} to {most}, not `{rest}`")),
        };
        match word {
            "seed" => self.seed = number(0, u64::MAX)?,
            "members" => self.members = number(1, MEMBERS_MAX)?,
            "spares" => self.spares = number(0, MEMBERS_MAX - 1)?,
            "groups" => self.groups = number(1, GROUPS_MAX)?,
            "snapshot-after" => self.snapshot_after = number(2, 10_000)?,
            "pre-vote" => {
                self.pre_vote = match rest {
                    "on" => true,
                    "off" => false,
                    _ => return Err(format!("`pre-vote` must be on or off, not `{rest}`")),
                }
            }
            "rule" => {
                let known = Rule::ALL.iter().find(|(_, name)| *name == rest);
                self.rule = known.ok_or_else(|| format!("there is no rule `{rest}`"))?.0;
            }
            _ => return Err(format!("expected a setting name or a time in seconds, found `{word}`")),
        }
        if self.members + self.spares > MEMBERS_MAX {
            return Err(format!("too many members: the limit is {MEMBERS_MAX}, including spares"));
        }
        Ok(())
    }
}

pub(crate) fn time(word: &str) -> Option<Duration> {
    let (seconds, fraction) = word.split_once('.').unwrap_or((word, ""));
    let digits = fraction.len() <= 6 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let micros: u64 = format!("{fraction:0<6}").parse().ok().filter(|_| digits)?;
    let at = Duration::from_secs(seconds.parse().ok().filter(|seconds| *seconds <= END.as_secs())?);
    Some(at + Duration::from_micros(micros)).filter(|at| *at <= END)
}

impl FromStr for Recipe {
    type Err = RecipeError;

    fn from_str(text: &str) -> Result<Recipe, RecipeError> {
        let text = text.trim_start_matches('\u{feff}');
        let told = text.lines().enumerate().map(|(place, line)| (place + 1, line.trim()));
        let mut lines = told.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let head = lines.next().map(|(_, line)| line.split_whitespace().collect::<Vec<_>>().join(" "));
        match head {
            Some(head) if head == HEAD => {}
            Some(head) => match head.strip_prefix("kontiki playground ") {
                Some(format) => return Err(RecipeError::OtherFormat(format.to_owned())),
                None => return Err(RecipeError::NotARecipe),
            },
            None => return Err(RecipeError::NotARecipe),
        }
        let mut recipe = Recipe::default();
        for (line, told) in lines {
            recipe.read(told).map_err(|problem| RecipeError::Line { line, problem })?;
        }
        Ok(recipe)
    }
}

impl fmt::Display for Recipe {
    /// Settings that have their default are left out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let usual = Recipe::default();
        writeln!(f, "{HEAD}\nseed {}\nmembers {}", self.seed, self.members)?;
        for (name, own, usual) in [
            ("spares", self.spares, usual.spares),
            ("groups", self.groups, usual.groups),
            ("snapshot-after", self.snapshot_after, usual.snapshot_after),
        ] {
            if own != usual {
                writeln!(f, "{name} {own}")?;
            }
        }
        if !self.pre_vote {
            writeln!(f, "pre-vote off")?;
        }
        if self.rule != Rule::None {
            writeln!(f, "rule {}", self.rule.name())?;
        }
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06} {}", self.at.as_secs(), self.at.subsec_micros(), self.command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recipe_is_written_as_it_is_read() {
        let text = "kontiki playground 1\nseed 7\nmembers 5\nspares 2\ngroups 3\npre-vote off\nrule only-own-term\n\
                    0.500000 write n1 x #1\n1.200000 crash leader\n";
        assert_eq!(text.parse::<Recipe>().map(|recipe| recipe.to_string()), Ok(text.to_owned()));
    }

    #[test]
    fn a_recipe_may_look_as_people_save_it() {
        let saved = "\u{feff}\r\n# my run\r\nkontiki  playground 1\r\n\r\n  seed 7  \r\n\t2 crash n1\r\n1.5 crash n2 ";
        let recipe: Recipe = saved.parse().expect("a recipe");
        assert_eq!(recipe.seed, 7);
        assert_eq!(recipe.steps[0].to_string(), "1.500000 crash n2", "in the order of their times");
    }

    #[test]
    fn what_is_wrong_is_said_with_its_line() {
        for (text, problem) in [
            ("", "first line must be"),
            ("seed 7", "first line must be"),
            ("kontiki playground 2\nseed 7", "format 2"),
            ("kontiki playground 1\n\nmembers 9", "line 3: `members` must be a number from 1 to 7"),
            ("kontiki playground 1\nmembers 5\nspares 3", "line 3: too many members: the limit is 7"),
            ("kontiki playground 1\nrule gravity", "no rule `gravity`"),
            ("kontiki playground 1\n1.2 explode", "line 2: `explode` is not an action"),
            ("kontiki playground 1\n3601 crash n1", "not a time"),
            ("kontiki playground 1\n99999999999999999999 crash n1", "not a time"),
            ("kontiki playground 1\n1.1234567 crash n1", "not a time"),
            ("kontiki playground 1\nhello", "expected a setting name or a time"),
        ] {
            let error = text.parse::<Recipe>().expect_err(text).to_string();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }
}
