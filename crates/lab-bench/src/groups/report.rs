//! The report, as JSON and as text.

use std::fmt::Write;

use kontiki_cli::Failure;
use kontiki_lab_load::groups::cluster::MEMBERS;
use kontiki_lab_load::groups::load::{Active, Writes};
use kontiki_lab_load::groups::outage::{Fault, Outage};
use kontiki_lab_load::groups::quiet::Quiet;
use kontiki_lab_load::groups::reach::Reached;
use kontiki_lab_load::groups::splits::Splits;
use kontiki_lab_load::groups::transfers::Transfers;
use serde::Serialize;

use crate::environment::Environment;

/// Is increased when a name in the report gets another meaning.
pub const FORMAT: u32 = 1;

/// The results. Everything about processor time and memory is for all members together.
#[derive(Debug, Serialize)]
pub struct Report {
    pub format: u32,
    pub environment: Environment,
    pub groups: u64,
    pub members: u64,
    /// From the start of the members until every group had a leader.
    pub seconds_to_elect: f64,
    /// From the start of the members until a hundred groups had executed a command that did not wait for that.
    pub first_writes: Reached,
    /// How many groups each member led when all had a leader.
    pub led: Vec<usize>,
    pub idle: Idle,
    /// Commands in all groups.
    pub writes: Writes,
    /// The same for each number of groups that was measured.
    pub active: Vec<Active>,
    pub transfers: Option<Transfers>,
    pub outages: Vec<Outage>,
    /// As `seconds_to_elect`, but with the data of the writes.
    pub seconds_to_restart: Option<f64>,
    pub splits: Option<Splits>,
}

/// The time in which nobody used the groups.
#[derive(Debug, Serialize)]
pub struct Idle {
    #[serde(flatten)]
    pub quiet: Quiet,
    pub memory_bytes_per_replica: Option<f64>,
}

impl Report {
    pub fn json(&self) -> Result<String, Failure> {
        serde_json::to_string_pretty(self).map_err(|error| Failure::io(error.to_string()))
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing into a string cannot fail.
        let _ = self.write(&mut text);
        text
    }

    fn write(&self, text: &mut String) -> std::fmt::Result {
        let Report { environment, groups, idle, writes, .. } = self;
        let debug =
            if environment.build == "debug" { " (debug build: several times slower than a release build)" } else { "" };
        writeln!(text, "binary      kontiki {}{debug}", environment.kontiki_version)?;
        writeln!(text, "groups      {groups}, each with {MEMBERS} members in this process")?;
        let led: Vec<String> = self.led.iter().map(ToString::to_string).collect();
        let seconds = self.seconds_to_elect;
        writeln!(
            text,
            "elections   all groups had a leader after {seconds:.2} s; leaders per member: {}",
            led.join(", ")
        )?;
        writeln!(
            text,
            "  during the elections, the first write to each group completed after {}",
            times(&self.first_writes)
        )?;
        writeln!(text, "idle        {}", quiet(&idle.quiet))?;
        let memory = idle.memory_bytes_per_replica.map(|bytes| bytes / 1024.0);
        writeln!(text, "memory      {} KiB per replica", figure(memory, 2))?;
        writeln!(
            text,
            "writes      {:.0}/s with {} clients and {} bytes per write, {} us of CPU time per write",
            writes.operations_per_second,
            writes.clients,
            writes.command_bytes,
            figure(writes.cpu_us_per_operation, 1)
        )?;
        for Active { groups, writes, of_one_group } in self.active.iter().filter(|_| self.active.len() > 1) {
            let ratio =
                of_one_group.map_or_else(String::new, |ratio| format!(", {ratio:.2} times the rate of one group"));
            let (rate, cpu) = (writes.operations_per_second, figure(writes.cpu_us_per_operation, 1));
            writeln!(text, "  in {groups:<7}{rate:.0}/s, {cpu} us{ratio}")?;
        }
        if let Some(seconds) = self.seconds_to_restart {
            writeln!(text, "restart     all groups had a leader again after {seconds:.2} s")?;
        }
        if let Some(Splits { splits, seconds }) = self.splits {
            writeln!(
                text,
                "splits      new groups: {splits}; all had applied their first command after {seconds:.2} s"
            )?;
        }
        if let Some(Transfers { transfers, failed, seconds, per_second }) = &self.transfers {
            writeln!(text, "transfers   {per_second:.0}/s: {transfers} in {seconds:.2} s; {failed} failed")?;
        }
        self.outages.iter().try_for_each(|outage| write_outage(outage, text))
    }
}

fn write_outage(outage: &Outage, text: &mut String) -> std::fmt::Result {
    let Outage { fault, led, undisturbed, writable, away, back, leads_again } = outage;
    let what = match fault {
        Fault::Kill => "killed",
        Fault::Disk => "disk stall",
    };
    writeln!(text, "{what:<12}a member that led {led} groups")?;
    writeln!(text, "  before    a write to each of those groups took {}", times(undisturbed))?;
    writeln!(text, "  writable  those groups accepted writes again after {}", times(writable))?;
    writeln!(text, "  away      while the member was unavailable: {}", quiet(away))?;
    writeln!(
        text,
        "  back      the member caught up in all groups after {}; groups it leads: {leads_again}",
        times(back)
    )
}

fn figure(value: Option<f64>, digits: usize) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| format!("{value:.digits$}"))
}

fn quiet(quiet: &Quiet) -> String {
    format!(
        "{} % of a core, {:.1} messages/s and {:.0} bytes/s between two members, measured over {:.0} s",
        figure(quiet.cpu_percent, 2),
        quiet.messages_per_second,
        quiet.bytes_per_second,
        quiet.seconds
    )
}

fn times(reached: &Reached) -> String {
    let seconds = |time: Option<f64>| time.map_or_else(|| "timed out".to_owned(), |time| format!("{time:.2} s"));
    let Reached { half, most, all } = reached;
    format!("{} (50 %), {} (99 %), {} (all)", seconds(*half), seconds(*most), seconds(*all))
}
