#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use kontiki_kv::{Command, Member, MemberCommand, PutRequest};
use kontiki_log::{Entry, Options as LogOptions, Write};
use kontiki_raft::{Index, Term, Ticket};
use kontiki_world::SimDisk;

use super::*;
use crate::entry::encode_entry;
use crate::options::ticks;
use crate::tests::cluster::options;

#[test]
fn times_become_ticks_of_which_there_is_at_least_one() {
    for (ms, expected) in [(0, 1), (9, 1), (10, 1), (19, 1), (20, 2), (1_000, 100), (u64::MAX, u32::MAX)] {
        assert_eq!(ticks(Duration::from_millis(ms)), expected, "{ms} ms");
    }
}

#[test]
fn the_flags_reach_the_engine() {
    let (heartbeat_interval, election_timeout) = (Duration::from_millis(50), Duration::from_millis(700));
    for pre_vote in [true, false] {
        let flags = Options { heartbeat_interval, election_timeout, pre_vote, trailing_entries: 77, ..options(1, 1) };
        let settings = flags.engine_settings();
        assert_eq!((settings.raft.heartbeat_interval_ticks, settings.raft.election_timeout_ticks), (5, 70));
        assert_eq!((settings.raft.pre_vote, settings.trailing_entries), (pre_vote, 77));
        assert_eq!(settings.parked_patience, Duration::from_millis(6_400));
    }
}

/// The log may know addresses that no applied entry contains.
#[test]
fn addresses_in_the_log_count_before_they_are_applied() {
    let dir = Path::new("/log");
    let disk = SimDisk::new(1);
    disk.create_dir_all(dir).unwrap();
    let identity = kontiki_log::Identity { cluster_id: 1, member_id: 1 };
    let (mut log, _) = Log::open(Arc::new(disk), dir, identity, LogOptions::default()).unwrap();
    assert_eq!(logged_urls::logged_urls(&log), []);
    let urls = |name: &str| vec![format!("http://{name}:1")];
    let large = PutRequest { key: "k".into(), value: vec![7; 3 << 20].into(), ..PutRequest::default() };
    let commands = [
        Command::MemberAttributes(Member { id: 1, peer_urls: urls("first"), ..Member::default() }),
        Command::Put(large.clone()),
        Command::Membership(MemberCommand::Add { id: 2, peer_urls: urls("added"), learner: true, learners_max: 1 }),
        Command::Put(large),
        Command::Membership(MemberCommand::Settle { members: vec![(1, false)] }),
        Command::Membership(MemberCommand::Update { id: 1, peer_urls: urls("moved") }),
    ];
    let entry = |(index, command): (u64, &Command)| Entry {
        index: Index(index),
        term: Term(1),
        payload: encode_entry(1, index, &kontiki_kv::Proposer::Member, command, 0),
    };
    let entries: Vec<Entry> = (1..).zip(&commands).map(entry).collect();
    for (ticket, entries) in (1..).zip([entries[..1].to_vec(), entries[1..].to_vec()]) {
        log.save(Write { group: GROUP, ticket: Ticket(ticket), hard_state: None, entries });
        while let Some(job) = log.start_write() {
            log.finish_write(job.run().unwrap());
        }
        assert_eq!(logged_urls::logged_urls(&log)[0], (1, urls("first")));
    }
    assert_eq!(logged_urls::logged_urls(&log), [(1, urls("first")), (2, urls("added")), (1, urls("moved"))]);
}
