//! Finds out when groups can be written, by writing in each of them.

use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use kontiki_embed::{Group, GroupId, Node, NodeId, Term};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::cluster::LOOK_AGAIN;
use super::counter::Counter;

/// Longest time until all groups must have executed a command.
const TIMEOUT: Duration = Duration::from_secs(60);

/// After how many seconds groups had executed a command. A number is missing if it took too long.
#[derive(Debug, Serialize)]
pub struct Reached {
    /// Half of the groups.
    pub half: Option<f64>,
    /// 99 of a hundred.
    pub most: Option<f64>,
    pub all: Option<f64>,
}

/// A client of one group.
struct Client {
    group: Group<Counter>,
    /// The leader that its member knew at the last attempt. `None` if there was none, or if it has failed.
    asked: Option<(Option<NodeId>, Term)>,
    reached: Option<Duration>,
}

/// Writes in each group, always at one of these members, and counts the time from `begin` on.
///
/// Commands count only when `failed` does not lead the group any more. A leader whose disk hangs can still commit for a while,
/// because the other members write.
///
/// A command that was sent to a leader that has just failed may never be answered. So when a member learns of a new leader,
/// the clients of the group try again, as real ones do after a timeout.
pub fn measure<'a>(
    members: &'a [&Node<Counter>],
    groups: &'a [GroupId],
    failed: Option<NodeId>,
    begin: Instant,
) -> LocalBoxFuture<'a, Reached> {
    Box::pin(async move {
        let client =
            |(id, member): (&GroupId, &&Node<Counter>)| Client { group: member.group(*id), asked: None, reached: None };
        let mut clients: Vec<Client> = groups.iter().zip(members.iter().cycle()).map(client).collect();
        let (mut attempts, mut left) = (JoinSet::new(), clients.len());
        let mut look = tokio::time::interval(LOOK_AGAIN);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while left > 0 && begin.elapsed() < TIMEOUT {
            tokio::select! {
                Some(Ok((place, result, is_led))) = attempts.join_next() => {
                    let client: &mut Client = &mut clients[place];
                    match result {
                        Ok(time) if client.reached.is_none() && is_led => {
                            (client.reached, left) = (Some(time), left - 1);
                        }
                        Ok(_) => {}
                        Err(_) => client.asked = None,
                    }
                }
                _ = look.tick() => {
                    for (place, client) in clients.iter_mut().enumerate() {
                        if !client.is_due() {
                            continue;
                        }
                        let group = client.group.clone();
                        attempts.spawn(async move {
                            let result = group.propose(b"reached").await;
                            let time = begin.elapsed();
                            let is_led = failed.is_none() || group.status().is_ok_and(|status| status.leader != failed);
                            (place, result.map(|_| time), is_led)
                        });
                    }
                }
            }
        }
        Reached::of(clients.iter().filter_map(|client| client.reached).collect(), clients.len())
    })
}

impl Client {
    /// True if the client should try now. Takes note of it.
    fn is_due(&mut self) -> bool {
        let Ok(status) = self.group.status() else { return false };
        let known = (status.leader, status.term);
        let is_due = self.reached.is_none() && self.asked.is_none_or(|asked| status.leader.is_some() && asked != known);
        if is_due {
            self.asked = Some(known);
        }
        is_due
    }
}

impl Reached {
    fn of(mut times: Vec<Duration>, groups: usize) -> Reached {
        times.sort_unstable();
        let after = |percent: usize| {
            let needed = (groups * percent).div_ceil(100).max(1);
            times.get(needed - 1).map(Duration::as_secs_f64)
        };
        Reached { half: after(50), most: after(99), all: after(100) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_that_were_not_reached_count() {
        let reached = Reached::of((1..=99).rev().map(Duration::from_secs).collect(), 100);
        assert_eq!((reached.half, reached.most, reached.all), (Some(50.0), Some(99.0), None));
        assert_eq!(Reached::of(Vec::new(), 3).half, None);
    }
}
