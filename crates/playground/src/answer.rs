//! Answers the requests of the page, as `core.d.ts` describes them.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::GroupId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::command::CommandError;
use crate::recipe::RecipeError;
use crate::run::{Run, Stop};
use crate::why::{About, why};
use crate::{export, view};

/// The memory of a page would not suffice for many more.
const RUNS_MAX: usize = 12;

/// The runs of a page.
#[derive(Default)]
pub struct Playground {
    runs: BTreeMap<u64, (Run, GroupId)>,
    made: u64,
}

/// A request. Which fields it needs depends on `do`. (An enum would make the module larger by a tenth.)
#[derive(Deserialize)]
struct Request {
    r#do: String,
    #[serde(default)]
    run: u64,
    #[serde(default)]
    recipe: String,
    #[serde(default)]
    to: u64,
    stop: Option<String>,
    #[serde(default)]
    command: String,
    group: Option<u64>,
    #[serde(default)]
    about: About,
    #[serde(default)]
    r#as: String,
}

impl Playground {
    /// Answers a request in JSON. An error is an answer as well.
    pub fn answer(&mut self, request: &str) -> String {
        let answer = serde_json::from_str(request)
            .map_err(|error| format!("invalid request: {error}"))
            .and_then(|request| self.carry_out(request));
        answer.unwrap_or_else(|error| json!({ "error": error }).to_string())
    }

    fn carry_out(&mut self, request: Request) -> Result<String, String> {
        let id = request.run;
        match request.r#do.as_str() {
            "start" => {
                let recipe = request.recipe.parse().map_err(|error: RecipeError| error.to_string())?;
                let run = Run::of(recipe)?;
                self.add(run, GroupId(1))
            }
            "seek" => {
                let stop = match request.stop.as_deref() {
                    None => None,
                    Some("event") => Some(Stop::Event),
                    Some("election") => Some(Stop::Election),
                    Some("commit") => Some(Stop::Commit),
                    Some(other) => {
                        return Err(format!("unknown stop condition `{other}`: expected event, election or commit"));
                    }
                };
                self.run(id)?.0.seek(Duration::from_micros(request.to), stop)?;
                self.view(id)
            }
            "act" => {
                let command = request.command.parse().map_err(|error: CommandError| error.to_string())?;
                self.run(id)?.0.instruct(command)?;
                self.view(id)
            }
            "fork" => {
                let (run, group) = self.run(id)?;
                let group = *group;
                let copy = run.fork()?;
                self.add(copy, group)
            }
            "end" => {
                self.run(id)?;
                self.runs.remove(&id);
                Ok(json!({ "ended": true }).to_string())
            }
            "view" => {
                let (run, shown) = self.run(id)?;
                match request.group {
                    Some(group) if !run.groups().contains(&GroupId(group)) => {
                        return Err(format!("there is no group {group}"));
                    }
                    Some(group) => *shown = GroupId(group),
                    None => {}
                }
                self.view(id)
            }
            "why" => {
                let (run, group) = self.run(id)?;
                text(&why(run, *group, &request.about)?)
            }
            "export" => {
                let (run, group) = self.run(id)?;
                let file = match request.r#as.as_str() {
                    "recipe" => run.scenario().to_string(),
                    "golden" => export::golden(run)?,
                    "diagram" => export::diagram(run, *group),
                    other => {
                        return Err(format!("unknown export format `{other}`: expected recipe, golden or diagram"));
                    }
                };
                Ok(json!({ "text": file }).to_string())
            }
            other => Err(format!("unknown request `{other}`")),
        }
    }

    fn add(&mut self, run: Run, group: GroupId) -> Result<String, String> {
        if self.runs.len() >= RUNS_MAX {
            return Err(format!(
                "cannot start another simulation run: at most {RUNS_MAX} can be open at once; end an existing run first"
            ));
        }
        self.made += 1;
        self.runs.insert(self.made, (run, group));
        self.view(self.made)
    }

    fn run(&mut self, id: u64) -> Result<&mut (Run, GroupId), String> {
        self.runs.get_mut(&id).ok_or_else(|| format!("there is no run {id}"))
    }

    fn view(&mut self, id: u64) -> Result<String, String> {
        let (run, group) = self.run(id)?;
        text(&view::view(run, id, *group))
    }
}

fn text(answer: &impl Serialize) -> Result<String, String> {
    serde_json::to_string(answer).map_err(|error| error.to_string())
}
