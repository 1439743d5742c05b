//! Scenarios: recipes with the settings for which [`Recipe`] has no place, because programs name all of its fields.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use kontiki_raft::{GroupId, NodeId};

use crate::command::CommandError;
use crate::instruction::{Instruction, Timed};
use crate::recipe::{Recipe, RecipeError, Rule, STEPS_MAX, Step, time};

/// The planted bug with which half of the voters are a quorum.
const HALF_IS_ENOUGH: u8 = 95;
/// The planted bug with which a joint configuration needs no majority of the old voters.
const OLD_HALF_IGNORED: u8 = 9;
/// The setting that leaves out the extensions to the paper's elections.
const BASIC: &str = "extensions off";
/// Each range has this many replicas.
const REPLICAS: u64 = 3;
/// A cluster begins with at most this many ranges. Each may split once.
const RANGES_MAX: u64 = 6;

/// What kind of cluster a run has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Variant {
    /// All members are in all groups.
    #[default]
    Plain,
    /// The same, but half of the members count as a majority.
    HalfIsEnough,
    /// The same, but members switch directly to a new configuration.
    DirectSwitch,
    /// Servers that know nothing of each other: each is the only member of a group of its own.
    Copies,
    /// Each group holds a range of the keys, on three of the members.
    Ranges,
}

/// The lines that choose a variant.
const LINES: [(Variant, &str); 4] = [
    (Variant::DirectSwitch, "rule joint-consensus"),
    (Variant::HalfIsEnough, "rule majority"),
    (Variant::Copies, "rule consensus"),
    (Variant::Ranges, "ranges on"),
];

/// A recipe whose text may have further lines:
///
/// - One of the settings `rule majority`, `rule joint-consensus`, `rule consensus` and `ranges on`.
/// - The setting `extensions off`, for elections as in the Raft paper.
/// - The steps `timeout MEMBER`, `timeouts manual`, `timeouts automatic`, `delay MESSAGE` and `promote-learners`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scenario {
    /// The other settings, and the steps.
    pub recipe: Recipe,
    pub(crate) variant: Variant,
    /// No pre-vote, no CheckQuorum, no elections after a closed connection, and no entries fetched by candidates.
    pub(crate) is_basic: bool,
    /// The steps that the recipe cannot hold, each with its position among all steps.
    interventions: Vec<(usize, Timed)>,
}

impl From<Recipe> for Scenario {
    fn from(recipe: Recipe) -> Scenario {
        Scenario { recipe, ..Scenario::default() }
    }
}

impl Scenario {
    /// All steps, in order.
    pub(crate) fn steps(&self) -> Vec<Timed> {
        let timed = |step: &Step| Timed { at: step.at, instruction: Instruction::Command(step.command.clone()) };
        let mut steps: Vec<Timed> = self.recipe.steps.iter().map(timed).collect();
        for (position, step) in &self.interventions {
            // A program may have edited the recipe, so the position only decides among steps with the same time.
            let earliest = steps.partition_point(|other| other.at < step.at);
            let latest = steps.partition_point(|other| other.at <= step.at);
            steps.insert((*position).max(earliest).min(latest), step.clone());
        }
        steps
    }

    /// Replaces all steps. They must be in order.
    pub(crate) fn set_steps(&mut self, steps: &[Timed]) {
        self.recipe.steps.clear();
        self.interventions.clear();
        for (position, step) in steps.iter().enumerate() {
            match &step.instruction {
                Instruction::Command(command) => self.recipe.steps.push(Step { at: step.at, command: command.clone() }),
                Instruction::Intervention(_) => self.interventions.push((position, step.clone())),
            }
        }
    }

    /// The name of the rule that is switched off.
    pub(crate) fn rule(&self) -> &'static str {
        match self.variant {
            Variant::HalfIsEnough => "majority",
            Variant::DirectSwitch => "joint-consensus",
            Variant::Copies => "consensus",
            Variant::Plain | Variant::Ranges => self.recipe.rule.name(),
        }
    }

    /// The number of the planted bug that breaks this rule in the core; zero if the core stays as it is.
    pub(crate) fn planted(&self) -> u8 {
        match self.variant {
            Variant::HalfIsEnough => HALF_IS_ENOUGH,
            Variant::DirectSwitch => OLD_HALF_IGNORED,
            Variant::Plain | Variant::Copies | Variant::Ranges => self.recipe.rule.planted(),
        }
    }

    /// Whether every member is in every group, so that members can be added, removed and replaced.
    pub(crate) fn is_uniform(&self) -> bool {
        matches!(self.variant, Variant::Plain | Variant::HalfIsEnough | Variant::DirectSwitch)
    }

    /// The groups at the beginning.
    pub(crate) fn first_groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        let count = if self.variant == Variant::Copies { self.recipe.members } else { self.recipe.groups };
        (1..=count).map(GroupId)
    }

    /// The group that takes the upper keys of a range when it splits. Only the first ranges split.
    pub(crate) fn upper_half(&self, group: GroupId) -> GroupId {
        GroupId(group.0 + self.recipe.groups)
    }

    /// The first members of a group.
    pub(crate) fn founders(&self, group: GroupId) -> Vec<NodeId> {
        let Recipe { members, groups, .. } = self.recipe;
        match self.variant {
            Variant::Plain | Variant::HalfIsEnough | Variant::DirectSwitch => (1..=members).map(NodeId).collect(),
            Variant::Copies => vec![NodeId(group.0)],
            Variant::Ranges => {
                // Both halves of a range stay on its members, so a split moves no data.
                let first = (group.0 - 1) % groups * REPLICAS;
                (first..first + REPLICAS.min(members)).map(|place| NodeId(place % members + 1)).collect()
            }
        }
    }

    /// Why the other settings do not fit the variant, if they do not.
    fn misfit(&self) -> Option<String> {
        let Recipe { rule, spares, groups, .. } = self.recipe;
        match self.variant {
            Variant::Plain => None,
            _ if rule != Rule::None => Some(format!("this cannot be combined with `rule {}`", rule.name())),
            Variant::Copies | Variant::Ranges if spares > 0 => {
                Some("this kind of cluster cannot have spares".to_owned())
            }
            Variant::Copies if groups > 1 => Some("a cluster without consensus cannot have groups".to_owned()),
            Variant::Ranges if groups > RANGES_MAX => Some(format!("too many ranges: the limit is {RANGES_MAX}")),
            _ => None,
        }
    }
}

impl FromStr for Scenario {
    type Err = RecipeError;

    fn from_str(text: &str) -> Result<Scenario, RecipeError> {
        let mut chosen = None;
        let mut is_basic = false;
        let mut steps = Vec::new();
        let mut settings = String::new();
        let mut first_error = None;
        for (place, line) in text.lines().enumerate() {
            let says = |known: &str| line.split_whitespace().eq(known.split(' '));
            let (first_word, rest) = line.trim().split_once(char::is_whitespace).unwrap_or_default();
            let mut problem = None;
            if let Some((variant, _)) = LINES.iter().find(|(_, known)| says(known)) {
                if chosen.is_some_and(|(before, _)| before != *variant) {
                    problem =
                        Some("only one of the settings `rule` and `ranges` can be used, and only once".to_owned());
                }
                chosen = Some((*variant, place + 1));
            } else if first_word == "extensions" {
                is_basic = says(BASIC);
                if !is_basic && !says("extensions on") {
                    problem = Some(format!("`extensions` must be on or off, not `{}`", rest.trim()));
                }
            } else if let Some(at) = time(first_word) {
                problem = add_step(&mut steps, at, rest).err().map(|error| error.to_string());
            } else {
                settings.push_str(line);
            }
            if let Some(problem) = problem {
                first_error = Some(RecipeError::Line { line: place + 1, problem });
                break;
            }
            settings.push('\n'); // for every line, so that errors name the right lines
        }
        // An error in the lines before, such as an unknown format, comes first.
        let mut recipe: Recipe = settings.parse()?;
        first_error.map_or(Ok(()), Err)?;
        recipe.pre_vote &= !is_basic;
        let (variant, line) = chosen.unwrap_or_default();
        let mut scenario = Scenario { recipe, variant, is_basic, interventions: Vec::new() };
        scenario.set_steps(&steps);
        scenario.misfit().map_or(Ok(scenario), |problem| Err(RecipeError::Line { line, problem }))
    }
}

/// Parses a step, and adds it after all others that are not later.
fn add_step(steps: &mut Vec<Timed>, at: Duration, text: &str) -> Result<(), CommandError> {
    if steps.len() >= STEPS_MAX {
        return Err(CommandError(format!("too many steps: a simulation run can have at most {STEPS_MAX}")));
    }
    let position = steps.partition_point(|other| other.at <= at);
    steps.insert(position, Timed { at, instruction: text.parse()? });
    Ok(())
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Recipe { steps: Vec::new(), ..self.recipe })?;
        if let Some((_, line)) = LINES.iter().find(|(variant, _)| *variant == self.variant) {
            writeln!(f, "{line}")?;
        }
        if self.is_basic {
            writeln!(f, "{BASIC}")?;
        }
        self.steps().iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_is_written_as_it_is_read() {
        for line in ["", "rule majority\n", "rule consensus\n", "ranges on\n", "rule compaction\n"] {
            let text = format!("kontiki playground 1\nseed 7\nmembers 4\n{line}1.200000 crash leader\n");
            assert_eq!(text.parse::<Scenario>().map(|scenario| scenario.to_string()), Ok(text));
        }
    }

    #[test]
    fn settings_that_do_not_fit_together_are_refused_with_their_line() {
        for (lines, problem) in [
            ("rule majority\nranges on", "line 3: only one of"),
            ("rule compaction\nrule majority", "line 3: this cannot be combined with `rule compaction`"),
            ("ranges on\ngroups 7", "line 2: too many ranges: the limit is 6"),
            ("ranges on\nmembers 9", "line 3: `members` must be"),
        ] {
            let error = format!("kontiki playground 1\n{lines}").parse::<Scenario>().expect_err(lines).to_string();
            assert!(error.starts_with(problem), "{error}");
        }
    }
}
