//! The most memory that one tenant with the default limits can add to a member.

use std::io;
use std::time::{Duration, Instant};

use kontiki_lab_processes::hoards::{self, Hoard, Hoarders};
use kontiki_lab_processes::tenants::{channel, populate};

use super::members::{Members, watch_use};
use crate::figures::Report;

const TENANT: &str = "greedy";
const MIB: f64 = (1 << 20) as f64;
/// The member's default for `--tenant-request-memory`.
const BUDGET_MIB: u32 = 256;
const SAMPLE_EVERY: Duration = Duration::from_millis(20);
/// A load has taken all it can when memory has not grown by a MiB for this long.
const STEADY: Duration = Duration::from_millis(700);
const LOAD_MAX: Duration = Duration::from_secs(8);

pub async fn measure(report: &mut Report) -> io::Result<()> {
    // The first load fills both parts of the budget: that for responses, and that for requests.
    let both = vec![Hoard::Gets, Hoard::PartialRequests];
    let mut most = 0.0_f64;
    for load in std::iter::once(both).chain(Hoard::ALL.map(|hoard| vec![hoard])) {
        let added = added_by(&load).await? / MIB;
        let name = format!("memory added by one tenant: {load:?}");
        report.add(&name, &name, added, "MiB");
        most = most.max(added);
    }
    report.add("memory added by one tenant, most", "memory added by one tenant, at most", most, "MiB");
    report.add("memory budget of one tenant", "its memory budget (--tenant-request-memory)", BUDGET_MIB.into(), "MiB");
    Ok(())
}

/// Each load has a new member, because a process reuses the memory that it has freed.
async fn added_by(load: &[Hoard]) -> io::Result<f64> {
    let flags = [format!("--tenant-request-memory={BUDGET_MIB}MiB")];
    let members = Members::single(&flags, None).await.map_err(io::Error::other)?;
    let url = &members.urls()[0];
    populate(url, &[TENANT.to_owned()]).await.map_err(io::Error::other)?;
    hoards::fill(&channel(url), TENANT).await.map_err(io::Error::other)?;
    let resident = async || watch_use(&members.pids(), SAMPLE_EVERY).await.map_err(io::Error::other);
    let before = resident().await?.resident_bytes;
    let mut peak = before;
    let mut hoarders = Hoarders::default();
    for hoard in load {
        hoarders.add(*hoard, members.address(0), TENANT).await?;
        let began = Instant::now();
        let mut grown_at = began;
        let mut grown_to = peak;
        while grown_at.elapsed() < STEADY && began.elapsed() < LOAD_MAX {
            peak = peak.max(resident().await?.resident_bytes);
            if peak > grown_to + MIB {
                grown_at = Instant::now();
                grown_to = peak;
            }
        }
    }
    Ok(peak - before)
}
