#![allow(clippy::unwrap_used)]

use std::io::Read;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};

use std::time::Duration;

use kontiki_history::History;
use kontiki_sync::Mutex;
use kontiki_world::Random;

use super::*;
use crate::destination::{Listing, Memory};

const FORK: u64 = 5;

/// A cluster whose commands up to [`FORK`] are those of all others.
struct Cluster {
    id: u64,
    history: Mutex<History>,
}

impl Cluster {
    fn new(id: u64) -> Cluster {
        Cluster { id, history: Mutex::new(History::ending_at(Place { index: FORK, timeline: 99 })) }
    }

    fn execute(&self) {
        let mut history = self.history.lock();
        let last = history.place().unwrap().index;
        history.record(last + 1, (last == FORK).then_some(self.id));
    }
}

impl Writer for Cluster {
    type Error = DestinationError;

    fn descends_from(&self, places: &[Place]) -> Result<bool, DestinationError> {
        Ok(self.history.lock().descends_from(places))
    }

    fn place(&self) -> Result<Option<Place>, DestinationError> {
        Ok(self.history.lock().place())
    }

    fn nonce(&self) -> u64 {
        self.id
    }
}

/// Each operation waits for its turn, and is then told whether to fail. A write that fails still takes effect.
#[derive(Debug)]
struct Stepped {
    storage: Memory,
    waits: Sender<()>,
    turns: Mutex<Receiver<bool>>,
}

impl Stepped {
    fn turn(&self) -> Result<(), DestinationError> {
        self.waits.send(()).unwrap();
        let fails = self.turns.lock().recv().unwrap();
        if fails { Err(DestinationError::failed("reach", "", std::io::Error::other("lost"))) } else { Ok(()) }
    }
}

impl Destination for Stepped {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        self.turn()?;
        self.storage.list(directory)
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
        let outcome = self.turn();
        self.storage.write_stream(path, from, estimate).and(outcome)
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        self.storage.read(path)
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        self.turn()?;
        self.storage.remove(path)
    }

    fn show(&self, path: &str) -> String {
        path.to_owned()
    }

    fn local(&self, _: &str) -> Option<PathBuf> {
        None
    }
}

/// Runs two writers of each cluster in a random order, and returns the places of the files that they may write.
fn files_of(seed: u64, clusters: &[Cluster]) -> Vec<Place> {
    let (mut random, storage, files) = (Random::new(seed), Memory::default(), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        let mut running = Vec::new();
        for cluster in clusters.iter().chain(clusters) {
            let ((waits, is_waiting), (give_turn, turns)) = (channel(), channel());
            let (destination, files) = (Stepped { storage: storage.clone(), waits, turns: Mutex::new(turns) }, &files);
            scope.spawn(move || {
                for _ in 0..3 {
                    let file = cluster.place().unwrap().unwrap();
                    if matches!(Heads::of(&destination, "d").advance(cluster), Ok(Ownership::Own)) {
                        files.lock().push(file);
                    }
                }
            });
            is_waiting.recv().unwrap();
            running.push((cluster, give_turn, is_waiting));
        }
        let mut chosen = 0;
        while !running.is_empty() {
            if random.one_in(2) || chosen >= running.len() {
                chosen = random.below(running.len() as u64) as usize;
            }
            let (cluster, give_turn, is_waiting) = &running[chosen];
            if random.one_in(4) {
                cluster.execute();
            }
            give_turn.send(random.one_in(12)).unwrap();
            if is_waiting.recv().is_err() {
                running.swap_remove(chosen);
            }
        }
    });
    let heads = Heads::of(&storage, "d");
    for cluster in clusters {
        let descends = cluster.descends_from(&heads.last_places().unwrap()).unwrap();
        assert_eq!(descends, heads.ownership(cluster).unwrap() != Ownership::Foreign, "seed {seed}");
    }
    files.lock().clone()
}

#[test]
fn a_directory_never_gets_files_of_two_histories() {
    let mut contested = 0;
    for seed in 0..1_500 {
        let files = files_of(seed, &[Cluster::new(1), Cluster::new(2)]);
        let wrote = |id| files.iter().any(|file| file.timeline == id);
        assert!(!(wrote(1) && wrote(2)), "seed {seed}: {files:?}");
        contested += u32::from(wrote(1) || wrote(2));
    }
    assert!(contested > 300, "only {contested} runs had a file from after the fork");
}

#[test]
fn a_head_whose_writer_has_given_up_hides_no_other_head() {
    let (storage, original, copy) = (Memory::default(), Cluster::new(1), Cluster::new(2));
    original.execute();
    copy.execute();
    for (sequence, cluster) in [(1, &original), (2, &copy)] {
        let head = Head { sequence, writer: None, nonce: 0, place: cluster.place().unwrap().unwrap() };
        storage.write(&format!("d/heads/{head}"), b"\n").unwrap();
    }
    assert_eq!(Heads::of(&storage, "d").advance(&copy).unwrap(), Ownership::Foreign);
}

#[test]
fn a_cluster_continues_its_directory_and_a_stale_copy_does_not() {
    let (storage, original, copy) = (Memory::default(), Cluster::new(1), Cluster::new(2));
    let heads = Heads::of(&storage, "d");
    assert_eq!(heads.ownership(&copy).unwrap(), Ownership::Unrecorded);
    for _ in 0..2 {
        assert_eq!(heads.advance(&original).unwrap(), Ownership::Own);
    }
    assert_eq!(
        storage.files().keys().collect::<Vec<_>>(),
        ["d/heads/000000000001-0-0000000000000001-0000000000000063-5"]
    );
    assert_eq!(heads.ownership(&copy).unwrap(), Ownership::Own, "so far, the copy has the same past");
    for _ in 0..5 {
        original.execute();
        assert_eq!(heads.advance(&original).unwrap(), Ownership::Own);
    }
    assert_eq!(heads.ownership(&copy).unwrap(), Ownership::Foreign);
    assert_eq!(heads.advance(&copy).unwrap(), Ownership::Foreign);
    assert_eq!(heads.advance(&Cluster { id: 3, history: Mutex::default() }).unwrap(), Ownership::Foreign);
    assert_eq!(storage.files().len(), 2);
}

#[test]
fn nobody_continues_a_sealed_directory() {
    let (storage, cluster) = (Memory::default(), Cluster::new(1));
    let heads = Heads::of(&storage, "d");
    for _ in 0..3 {
        cluster.execute();
        assert_eq!(heads.advance(&cluster).unwrap(), Ownership::Own);
    }
    assert_eq!(heads.last_places().unwrap(), [cluster.place().unwrap().unwrap()]);
    heads.seal(&Cluster::new(7)).unwrap();
    assert_eq!(heads.advance(&cluster).unwrap(), Ownership::Foreign);
}

#[test]
fn heads_that_cannot_be_deleted_do_not_lengthen_the_listing() {
    let (storage, original, copy) = (Memory::default(), Cluster::new(1), Cluster::new(2));
    let heads = Heads::of(&storage, "d");
    for sequence in 1..=4 * files::GROUP_SIZE {
        original.execute();
        let listed = heads.list().unwrap();
        assert!(listed.sequence() == sequence - 1 && listed.heads.len() as u64 <= 2 * files::GROUP_SIZE + 2);
        assert_eq!(listed.newest().len() as u64, 2.min(sequence - 1));
        let head = Head { sequence, writer: None, nonce: 0, place: original.place().unwrap().unwrap() };
        storage.write(&listed.path_for("d/heads/", &head), b"\n").unwrap();
    }
    assert_eq!([&original, &copy].map(|it| heads.ownership(it).unwrap()), [Ownership::Own, Ownership::Foreign]);
}

#[test]
fn another_writer_is_reported_only_while_its_directory_grows() {
    let (storage, copy, minute) = (Memory::default(), Cluster::new(2), Duration::from_secs(60));
    let mut others = OtherWriters::default();
    let mut find = |minutes| others.find(&storage, &["d".to_owned()], minute * minutes).map(|found| found.to_string());
    assert_eq!(Heads::of(&storage, "d").advance(&copy).unwrap(), Ownership::Own);
    assert_eq!([find(0), find(1)], [None, None]);
    copy.execute();
    assert_eq!(Heads::of(&storage, "d").advance(&copy).unwrap(), Ownership::Own);
    assert!(find(1).unwrap().contains("writes backups to memory:/d"));
    assert_eq!([find(15), find(16)].map(|found| found.is_some()), [true, false]);
    storage.write("d/backups/2.snapshot", b"").unwrap();
    assert!(find(17).is_some(), "an idle writer adds backups, but no heads");
}

#[test]
fn a_branch_that_cannot_be_listed_is_reported_after_a_minute() {
    let root = tempfile::tempdir().unwrap();
    let destination = crate::flags::open("to", root.path().to_str().unwrap(), &Default::default()).unwrap();
    let unreadable = root.path().join("d");
    let mut others = OtherWriters::default();
    let mut find = |seconds| others.find(&*destination, &["d".to_owned()], Duration::from_secs(seconds));
    // Unlike permissions, a link to itself also stops root.
    std::os::unix::fs::symlink("d", &unreadable).unwrap();
    assert!(find(0).is_none() && find(59).is_none());
    assert!(matches!(find(60), Some(SecondWriter::Unknown(_))));
    std::fs::remove_file(&unreadable).unwrap();
    assert!(find(61).is_none());
    std::os::unix::fs::symlink("d", &unreadable).unwrap();
    assert!(find(120).is_none());
}

#[test]
fn the_last_writer_is_the_member_with_the_newest_head() {
    let storage = Memory::default();
    let heads = Heads::of(&storage, "d");
    assert_eq!((heads.exist().unwrap(), heads.last_writer().unwrap()), (false, None));
    for (sequence, writer) in [(1, 7), (2, 5), (3, 0)] {
        let head = Head { sequence, writer: NonZeroU64::new(writer), nonce: 0, place: Place { index: 1, timeline: 1 } };
        storage.write(&heads.list().unwrap().path_for("d/heads/", &head), b"\n").unwrap();
    }
    assert_eq!((heads.exist().unwrap(), heads.last_writer().unwrap()), (true, NonZeroU64::new(5)));
}
