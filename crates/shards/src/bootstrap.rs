//! Decides whether an empty store bootstraps a cluster, given that all stores have the same list of addresses.
//!
//! Only the first store in the sorted list ever bootstraps, and only after all other stores have reported that they are
//! empty and have the same list. That store saves its identity before any other store learns of the cluster, so after a
//! crash it either continues or has left no trace. If it loses its disk later, every store that has joined or begun to
//! join reports so, which prevents a second bootstrap.

use kontiki_code_size::CollectTree;
use serde::{Deserialize, Serialize};

use crate::bug::{self, planted};

/// What a store reports about itself to a store that is looking for its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Standing {
    /// The store does not know yet whether a cluster expects a store at its address.
    #[default]
    Starting,
    /// The store has no data, and no cluster has contacted it.
    Empty {
        /// A random number that identifies the process, so that it can find itself in the list.
        token: u64,
        /// The addresses of its `--join`, sorted.
        list: Vec<String>,
    },
    /// The store has no data, but has begun to join this cluster, or has the address of one of the cluster's stores.
    Expected(u64),
    /// The store belongs to this cluster.
    Member(u64),
}

/// What a store without data does next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NextStep {
    /// Bootstrap a new cluster.
    #[doc(alias = "bootstrap")]
    Found,
    /// Join this cluster.
    Join(u64),
    /// Ask again later, for this reason.
    Wait(String),
    /// Exit, for this reason.
    Refuse(String),
}

impl Standing {
    /// The next step of a store with this standing. `answers` has all addresses of its list in order, each with the standing
    /// of the store there, or the reason why there is none.
    #[must_use]
    pub fn next_step(&self, answers: &[(String, Result<Standing, String>)]) -> NextStep {
        let mut members = answers.iter().filter_map(|(address, answer)| match answer {
            Ok(Standing::Member(cluster)) => Some((address, *cluster)),
            _ => None,
        });
        if let Some((address, cluster)) = members.next() {
            return match members.find(|(_, other)| *other != cluster) {
                Some((elsewhere, other)) => NextStep::Refuse(format!(
                    "--join lists stores from two different clusters: {address} belongs to cluster {cluster}, and \
                     {elsewhere} to cluster {other}. List only stores from one cluster"
                )),
                None => NextStep::Join(cluster),
            };
        }
        self.check_bootstrap(answers).map_or_else(NextStep::Wait, |()| NextStep::Found)
    }

    fn check_bootstrap(&self, answers: &[(String, Result<Standing, String>)]) -> Result<(), String> {
        let expected = |joiner: &str, cluster: u64| {
            format!(
                "cluster {cluster} expects {joiner} to be one of its stores, but no store of that cluster listed in \
                 --join is responding: start those stores, or add a running one to --join. To abandon that cluster, \
                 stop all its stores and empty their data directories"
            )
        };
        let (own, own_list) = match self {
            Standing::Empty { token, list } => (token, list),
            Standing::Expected(cluster) | Standing::Member(cluster) => return Err(expected("this store", *cluster)),
            Standing::Starting => return Err("no store listed in --join belongs to a cluster yet".to_owned()),
        };
        let mut tokens = Vec::new();
        for (address, answer) in answers {
            match answer {
                Ok(Standing::Empty { token, list }) if list == own_list => tokens.push(token),
                Ok(Standing::Empty { list, .. }) => {
                    return Err(format!(
                        "{address} also has an empty data directory, but was started with a different --join list \
                         ({}): give every store the same list, and include all the stores in it",
                        list.join(",").escape_debug()
                    ));
                }
                Ok(Standing::Expected(cluster) | Standing::Member(cluster)) => return Err(expected(address, *cluster)),
                Ok(Standing::Starting) => return Err(format!("{address} is starting")),
                Err(_) if planted(bug::SILENCE_COUNTS_AS_EMPTY) => {}
                Err(reason) => return Err(reason.clone()),
            }
        }
        // One name may resolve to several stores, and each of them could then consider itself the first.
        if tokens.len() < 2 || tokens.iter().collect_set().len() < tokens.len() {
            return Err("to bootstrap a new cluster, --join must list two or more stores, each exactly once".to_owned());
        }
        if tokens[0] == own {
            Ok(())
        } else {
            Err(format!(
                "all listed stores have empty data directories; waiting for {} to bootstrap the cluster",
                answers[0].0
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty(token: u64, list: &str) -> Standing {
        Standing::Empty { token, list: list.chars().map(String::from).collect() }
    }

    fn step(own: &Standing, answers: [Option<Standing>; 3]) -> NextStep {
        let answers = ["a", "b", "c"].into_iter().zip(answers);
        let answers = answers.map(|(name, answer)| (name.to_owned(), answer.ok_or(format!("{name} is silent"))));
        own.next_step(&answers.collect::<Vec<_>>())
    }

    #[test]
    fn only_the_first_bootstraps_and_only_if_all_are_empty_and_have_its_list() {
        let [a, b, c] = [1, 2, 3].map(|token| empty(token, "abc"));
        let with = |own, third| step(own, [Some(a.clone()), Some(b.clone()), third]);
        assert_eq!(with(&a, Some(c.clone())), NextStep::Found);
        for (own, third, words) in [
            (&b, Some(c.clone()), "waiting for a to bootstrap"),
            (&empty(4, "abc"), Some(c.clone()), "waiting for a to bootstrap"),
            (&Standing::Expected(7), Some(c.clone()), "cluster 7 expects this store to be"),
            (&a, None, "c is silent"),
            (&a, Some(Standing::Starting), "c is starting"),
            (&a, Some(Standing::Expected(7)), "cluster 7 expects c to be"),
            (&a, Some(empty(3, "bc")), "a different --join list (b,c)"),
            (&a, Some(b.clone()), "each exactly once"),
        ] {
            let next = with(own, third);
            assert!(matches!(&next, NextStep::Wait(reason) if reason.contains(words)), "{next:?}");
        }
    }

    #[test]
    fn one_cluster_is_joined_and_two_are_refused() {
        let (own, member) = (empty(1, "abc"), |cluster| Some(Standing::Member(cluster)));
        assert_eq!(step(&own, [Some(own.clone()), None, member(7)]), NextStep::Join(7));
        assert!(matches!(step(&own, [Some(own.clone()), member(8), member(7)]), NextStep::Refuse(_)));
    }
}
