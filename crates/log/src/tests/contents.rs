//! What a log reports about its contents before it is removed.

use super::*;

#[test]
fn votes_and_entries_count_even_after_they_were_superseded() {
    let (sim, mut log) = fresh(Options { reserve: true, ..small() });
    let disk: Arc<dyn Disk> = sim.clone();
    assert_eq!(Contents::of(&disk, Path::new("/missing")), Contents::Nothing);
    assert_eq!(Contents::of(&disk, &dir()), Contents::Nothing);
    let term = |term| HardState { term: Term(term), voted_for: None };
    for (hard_state, expected) in
        [(term(1), Contents::Terms), (vote(2, 7), Contents::Votes), (term(3), Contents::Votes)]
    {
        log.save(Write { hard_state: Some(hard_state), ..append(G1, vec![]) });
        flush(&mut log);
        assert_eq!(Contents::of(&disk, &dir()), expected);
    }
    log.save(append(G2, entries(1, 1, 1, 10)));
    log.compact(G2, position(1, 1));
    flush(&mut log);
    assert_eq!(Contents::of(&disk, &dir()), Contents::Entries);
}

#[test]
fn a_corrupt_log_may_have_entries_and_other_files_are_never_removed() {
    let disk: Arc<dyn Disk> = disk_of(&[(segment_name(1), vec![0; 4096]), ("notes.log".to_owned(), vec![1])].into());
    assert_eq!(Contents::of(&disk, &dir()), Contents::Entries);
    remove_log(&*disk, &dir()).unwrap();
    assert_eq!(disk.list(&dir()).unwrap(), ["notes.log"]);
}
