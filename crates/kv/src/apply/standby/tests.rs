#![allow(clippy::unwrap_used)]

use bytes::Bytes;

use crate::apply::auth::Proposer;
use crate::request::standby::{
    Action, Comparison, Fence, Peer, Phase, Refusal, Replay, Report, Revision, Role, StandbyCommand, Takeover,
};
use crate::request::{Alarm, Command, KeyRange, KeyValue, PutRequest, RangeRequest};
use crate::{Kv, Options};

struct Standby(Kv);

fn begin(revision: i64) -> Action {
    let peer = Peer { cluster_id: 7, endpoints: String::new(), is_import: false };
    Action::Begin { role: Role::Standby, peer, prefix: Bytes::new(), revision, next_epoch: 1 }
}

fn put(key: &'static str, create_revision: i64, mod_revision: i64, version: i64) -> KeyValue {
    KeyValue { key: key.into(), create_revision, mod_revision, version, value: "value".into(), lease: 0 }
}

/// One revision for each change.
fn replay(after: i64, changes: &[KeyValue]) -> Action {
    let revision = |change: &KeyValue| Revision { revision: change.mod_revision, changes: vec![change.clone()] };
    let until = changes.last().unwrap().mod_revision;
    Action::Replay(Replay { after, revisions: changes.iter().map(revision).collect(), until })
}

impl Standby {
    fn empty() -> Standby {
        Standby(Kv::open(redb::backends::InMemoryBackend::new(), Options::default()).unwrap())
    }

    fn following() -> Standby {
        let mut standby = Standby::empty();
        standby.apply(begin(1)).unwrap();
        standby.apply(Action::FinishCopy).unwrap();
        standby
    }

    fn apply(&mut self, action: Action) -> Result<(), Refusal> {
        self.apply_in(self.0.reader().standby().map_or(0, |record| record.epoch), action)
    }

    fn apply_in(&mut self, epoch: u64, action: Action) -> Result<(), Refusal> {
        let command = StandbyCommand { epoch, action };
        let position = (self.0.applied().0 + 1, 1);
        self.0.batch().apply_standby(position, &Proposer::Member, &command.encode(), &command).unwrap().result
    }

    fn accepts(&mut self, command: &Command) -> bool {
        let index = self.0.applied().0 + 1;
        self.0.batch().apply(index, 1, command).unwrap().result.is_ok()
    }

    fn accepts_put(&mut self) -> bool {
        self.accepts(&Command::Put(PutRequest { key: "own".into(), ..PutRequest::default() }))
    }

    fn accepts_fence(&mut self, fence: Fence) -> bool {
        self.accepts(&Command::Alarm { raise: true, member: fence.member(), alarm: Alarm::Corrupt })
    }

    fn keys_at(&self, revision: i64) -> Option<Vec<KeyValue>> {
        let range = KeyRange { key: "\0".into(), range_end: "\0".into() };
        let read = self.0.reader().range(&RangeRequest { range, revision, ..RangeRequest::default() });
        read.ok().map(|(result, _)| result.kvs)
    }
}

#[test]
fn a_replay_keeps_the_revisions_and_can_be_repeated() {
    let mut standby = Standby::following();
    let changes = [put("a", 2, 2, 1), put("a", 2, 5, 2), put("a", 0, 6, 0), put("b", 9, 9, 1)];
    standby.apply(replay(1, &changes[..2])).unwrap();
    standby.apply(replay(1, &changes)).unwrap();
    assert_eq!(standby.keys_at(4).unwrap(), changes[..1]);
    assert_eq!(standby.keys_at(5).unwrap(), changes[1..2]);
    assert_eq!(standby.keys_at(0).unwrap(), changes[3..]);
    assert_eq!(standby.apply(replay(10, &[put("c", 11, 11, 1)])), Err(Refusal::Superseded), "revision 10 is missing");
}

#[test]
fn a_change_of_a_version_that_the_standby_never_had_is_refused_as_a_whole() {
    let mut standby = Standby::following();
    standby.apply(replay(1, &[put("a", 2, 2, 1)])).unwrap();
    for wrong in [put("a", 2, 3, 3), put("a", 3, 3, 1), put("b", 2, 3, 2), put("b", 0, 3, 0)] {
        let key = wrong.key.clone();
        let revisions = vec![Revision { revision: 3, changes: vec![put("fine", 3, 3, 1), wrong] }];
        let result = standby.apply(Action::Replay(Replay { after: 2, revisions, until: 3 }));
        assert_eq!(result, Err(Refusal::Diverged { revision: 3, key }));
        assert_eq!(standby.keys_at(0).unwrap(), [put("a", 2, 2, 1)]);
    }
}

#[test]
fn the_holes_of_a_snapshot_count_as_compacted() {
    let mut standby = Standby::following();
    standby.apply(Action::BeginCopy { floor: 8, next_epoch: 2 }).unwrap();
    standby.apply(replay(1, &[put("a", 2, 6, 4)])).unwrap();
    assert_eq!(standby.apply(Action::FinishCopy), Err(Refusal::Superseded), "the copy has not reached its floor");
    standby.apply(replay(6, &[put("a", 2, 9, 5)])).unwrap();
    standby.apply(Action::FinishCopy).unwrap();
    assert_eq!((standby.keys_at(7), standby.keys_at(8)), (None, Some(vec![put("a", 2, 6, 4)])));
}

#[test]
fn clients_can_write_only_after_a_promotion_that_no_abort_has_preceded() {
    let mut standby = Standby::following();
    let promote = Action::Promote { bump: 0, takeover: Takeover::Drained };
    assert_eq!(standby.apply(promote.clone()), Err(Refusal::Superseded));
    for action in [Action::BeginCutover { next_epoch: 2 }, Action::Drained, Action::Abort] {
        standby.apply(action).unwrap();
        assert!(!standby.accepts_put());
    }
    assert_eq!(standby.apply(promote.clone()), Err(Refusal::Superseded));
    for action in [Action::Resume, Action::BeginCutover { next_epoch: 3 }, Action::Drained] {
        standby.apply(action).unwrap();
    }
    assert_eq!(standby.apply_in(2, promote.clone()), Err(Refusal::Superseded), "it belongs to the first cutover");
    standby.apply(promote).unwrap();
    assert_eq!(standby.apply(Action::Abort), Err(Refusal::Superseded));
    assert_eq!(standby.apply(replay(1, &[put("late", 2, 2, 1)])), Err(Refusal::Superseded));
    assert!(standby.accepts_put());
}

#[test]
fn a_forced_promotion_skips_the_revisions_that_clients_may_have_seen() {
    let mut standby = Standby::following();
    standby.apply(replay(1, &[put("a", 2, 2, 1)])).unwrap();
    standby.apply(Action::Promote { bump: 100, takeover: Takeover::Forced }).unwrap();
    assert_eq!(
        standby.0.reader().standby().unwrap().phase,
        Phase::Promoted { revision: 102, takeover: Takeover::Forced }
    );
    assert_eq!((standby.keys_at(3), standby.keys_at(102)), (None, Some(vec![put("a", 2, 2, 1)])));
}

#[test]
fn the_takeovers_of_earlier_releases_keep_their_encodings() {
    use crate::request::standby::encode;
    assert_eq!([Takeover::Drained, Takeover::Forced].map(|it| encode(&it)), [false, true].map(|it| encode(&it)));
}

#[test]
fn a_contested_takeover_stays_in_the_record_until_it_is_settled() {
    let mut standby = Standby::following();
    assert_eq!(standby.apply(Action::Settle), Err(Refusal::Superseded));
    standby.apply(Action::Promote { bump: 0, takeover: Takeover::Contested }).unwrap();
    assert_eq!(standby.apply(begin(1)), Err(Refusal::Superseded));
    standby.apply(Action::Settle).unwrap();
    standby.apply(begin(1)).unwrap();
}

#[test]
fn the_place_of_the_source_only_advances_until_the_source_changes() {
    let mut standby = Standby::following();
    for byte in [2, 1] {
        standby.apply(Action::SourcePlace([byte; 16])).unwrap();
        assert_eq!(standby.0.reader().source_place().unwrap(), Some([2; 16]));
    }
    standby.apply(begin(1)).unwrap();
    assert_eq!(standby.0.reader().source_place().unwrap(), None);
}

#[test]
fn a_store_with_data_becomes_a_standby_only_behind_a_fence() {
    let mut store = Standby::empty();
    assert!(store.accepts_put());
    assert_eq!(store.apply(begin(2)), Err(Refusal::NotEmpty));
    assert!(store.accepts_fence(Fence::of(5)));
    store.apply(begin(2)).unwrap();
    assert_eq!(store.0.reader().cutover_fences(), []);
    assert!(!store.accepts_put());
}

#[test]
fn a_standby_refuses_fences_but_not_real_alarms() {
    let mut standby = Standby::following();
    assert!(!standby.accepts_fence(Fence::of(5)));
    assert!(!standby.accepts_fence(Fence::of(5).stopping_reads()));
    standby.apply(replay(1, &[put("a", 2, 2, 1)])).unwrap();
    assert!(standby.accepts(&Command::Alarm { raise: true, member: 5, alarm: Alarm::Corrupt }));
}

#[test]
fn the_fence_that_replaced_a_store_cannot_stop_it_again_after_its_return() {
    let mut store = Standby::empty();
    assert!(store.accepts_put());
    assert!(store.accepts_fence(Fence::of(u64::MAX)));
    let promote = Action::Promote { bump: 0, takeover: Takeover::Drained };
    // The second `begin` changes the source.
    for action in [begin(2), begin(2), Action::BeginCutover { next_epoch: 2 }, Action::Drained, promote] {
        store.apply(action).unwrap();
    }
    assert!(!store.accepts_fence(Fence::of(u64::MAX).stopping_reads()));
    assert!(store.accepts_put());
    assert!(store.accepts_fence(Fence::of(6)), "this is a new cutover");
    assert!(!store.accepts_put());

    store.apply(begin(store.0.revision())).unwrap();
    let record = store.0.reader().standby().unwrap();
    assert!(!record.has_cutover_of(Fence::of(2)), "an abort would lift the fence of the store's former source");
}

#[test]
fn a_lease_ends_only_once_its_keys_are_gone() {
    let mut standby = Standby::following();
    standby.apply(replay(1, &[KeyValue { lease: 4, ..put("a", 2, 2, 1) }])).unwrap();
    assert!(!standby.accepts(&Command::LeaseRevoke { id: 4 }));
    let end = Action::Leases { granted: Vec::new(), ended: vec![4] };
    standby.apply(Action::Leases { granted: vec![(4, 30)], ended: Vec::new() }).unwrap();
    standby.apply(end.clone()).unwrap();
    assert_eq!(standby.0.reader().leases().unwrap(), [(4, 30)]);
    standby.apply(replay(2, &[put("a", 0, 3, 0)])).unwrap();
    standby.apply(end).unwrap();
    assert_eq!(standby.0.reader().leases().unwrap(), []);
}

#[test]
fn a_command_in_parts_is_applied_only_if_all_parts_have_arrived() {
    let mut standby = Standby::following();
    let changes = [put("a", 2, 2, 1), put("b", 3, 3, 1)];
    let encoded = StandbyCommand { epoch: 1, action: replay(1, &changes) }.encode();
    let mut with_gap: Vec<Action> = Action::staging(&encoded, 7).collect();
    with_gap.remove(1);
    let results: Vec<_> = with_gap.into_iter().map(|action| standby.apply(action)).collect();
    assert_eq!((results.last(), standby.0.revision()), (Some(&Err(Refusal::Superseded)), 1));
    Action::staging(&encoded, 7).for_each(|action| standby.apply(action).unwrap());
    assert_eq!(standby.keys_at(0).unwrap(), changes);
}

#[test]
fn a_standby_that_differs_keeps_its_data_until_it_is_set_up_again() {
    let mut standby = Standby::following();
    for difference in [Some("a key is missing".to_owned()), None] {
        let comparison = Some(Comparison { revision: 1, at_ms: 0, keys: 0, difference });
        standby.apply(Action::Report(Report { comparison, ..Report::default() })).unwrap();
    }
    let change = replay(1, &[put("a", 2, 2, 1)]);
    for action in
        [change.clone(), Action::BeginCopy { floor: 5, next_epoch: 2 }, Action::BeginCutover { next_epoch: 2 }]
    {
        assert_eq!(standby.apply(action), Err(Refusal::Superseded));
    }
    standby.apply(begin(1)).unwrap();
    standby.apply(change).unwrap();
}
