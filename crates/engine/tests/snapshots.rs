//! Snapshots over connections that break, and between members that crash. Each test runs in one thread from a seed.

use std::time::Duration;

use crate::support::Cluster;
use kontiki_engine::Settings;
use kontiki_raft::{GroupId, NodeId};

const GROUP: GroupId = GroupId(1);

/// A short log and small parts, so that a member that was away needs a snapshot with many parts.
fn small() -> Settings {
    Settings { checkpoint_bytes: 4_000, trailing_entries: 5, snapshot_chunk_bytes: 1_000, ..Settings::default() }
}

/// A cluster of three members. One was away for so long that it needs a snapshot of a few dozen parts.
fn with_straggler(seed: u64) -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(seed, 3, 1, small());
    cluster.run(Duration::from_secs(3));
    let leader = cluster.leader(GROUP).unwrap();
    let away = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.crash(away);
    for _ in 0..200 {
        cluster.propose(leader, GROUP);
        cluster.run(Duration::from_millis(20));
    }
    (cluster, away)
}

/// Waits until a member has caught up. Returns how long that took.
fn catch_up(cluster: &mut Cluster, id: NodeId) -> Duration {
    let begin = cluster.now;
    let goal = cluster.applied_commands(GROUP).len();
    loop {
        let held = cluster.engine(id).map(|engine| engine.machine(GROUP).unwrap().content.commands.len());
        if held == Some(goal) {
            return cluster.now - begin;
        }
        assert!(cluster.now - begin < Duration::from_secs(30), "{held:?} of {goal} after half a minute");
        cluster.run(Duration::from_millis(5));
    }
}

#[test]
fn a_connection_that_breaks_at_any_part_costs_little() {
    let (mut cluster, away) = with_straggler(1);
    cluster.start(away);
    catch_up(&mut cluster, away);
    let (frames, sent) = (cluster.snapshot_frames(), cluster.snapshots_sent);
    assert!(frames > 60 && sent == 1, "{frames} parts and answers, {sent} snapshots");
    for at in 0..frames {
        let (mut cluster, away) = with_straggler(1);
        cluster.break_snapshots_after(at);
        cluster.start(away);
        let took = catch_up(&mut cluster, away);
        assert!(took < Duration::from_secs(2), "broken at {at}: {took:?}");
        assert_eq!(cluster.breaks(), 1, "broken at {at}");
        // Once the first part is acknowledged, it is not sent again: the transfer continues where it was interrupted.
        assert!(at < 20 || cluster.snapshots_sent == 1, "broken at {at}: {} transfers", cluster.snapshots_sent);
        assert!(cluster.snapshot_frames() < frames + 40, "broken at {at}: {} frames", cluster.snapshot_frames());
    }
}

#[test]
fn loss_and_repetition_both_ways() {
    for seed in 0..20 {
        let (mut cluster, away) = with_straggler(seed);
        cluster.loss = 5;
        cluster.double_snapshots(4);
        cluster.start(away);
        catch_up(&mut cluster, away);
        cluster.double_snapshots(0);
        cluster.converge();
    }
}

#[test]
fn either_end_may_crash_at_any_time() {
    for at in 0..40 {
        let (mut cluster, away) = with_straggler(at);
        cluster.start(away);
        cluster.run(Duration::from_millis(20 + 2 * at));
        let victim = if at % 2 == 0 { away } else { cluster.leader(GROUP).unwrap_or(away) };
        cluster.crash(victim);
        cluster.run(Duration::from_millis(100));
        cluster.start(victim);
        cluster.converge();
    }
}

#[test]
fn a_bound_on_what_goes_out_is_kept() {
    let took = |bytes_per_second| {
        let mut cluster = Cluster::new(2, 3, 1, Settings { snapshot_bytes_per_second: bytes_per_second, ..small() });
        cluster.run(Duration::from_secs(3));
        let leader = cluster.leader(GROUP).unwrap();
        let away = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
        cluster.crash(away);
        for _ in 0..200 {
            cluster.propose(leader, GROUP);
            cluster.run(Duration::from_millis(20));
        }
        cluster.start(away);
        catch_up(&mut cluster, away)
    };
    let (free, bound) = (took(0), took(10_000));
    assert!(free < Duration::from_millis(500), "{free:?}");
    assert!(bound > Duration::from_secs(2), "thirty thousand bytes at ten thousand a second: {bound:?}");
}

#[test]
fn writes_during_a_long_transfer_cost_no_second_one() {
    // The snapshot takes three seconds. What is written meanwhile is several times what followers may keep in the log
    // otherwise.
    let settings = Settings { snapshot_bytes_per_second: 10_000, follower_bytes_max: 1_000, ..small() };
    let mut cluster = Cluster::new(5, 3, 1, settings);
    cluster.run(Duration::from_secs(3));
    let leader = cluster.leader(GROUP).unwrap();
    let away = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let write = |cluster: &mut Cluster, times: u32| {
        for _ in 0..times {
            cluster.propose(leader, GROUP);
            cluster.run(Duration::from_millis(20));
        }
    };
    cluster.crash(away);
    write(&mut cluster, 200);
    cluster.start(away);
    write(&mut cluster, 400);
    assert_eq!(cluster.snapshots_sent, 1);
    catch_up(&mut cluster, away);
}

#[test]
fn a_process_sends_a_limited_number_of_snapshots_at_a_time() {
    const GROUPS: u64 = 60;
    let settings = Settings { checkpoint_bytes: 1_000, snapshot_bytes_per_second: 40_000, ..small() };
    let mut cluster = Cluster::new(5, 3, GROUPS, settings);
    cluster.run(Duration::from_secs(3));
    let away = cluster.leader(GROUP).unwrap();
    cluster.crash(away);
    cluster.run(Duration::from_secs(3));
    for _ in 0..40 {
        for group in (1..=GROUPS).map(GroupId) {
            if let Some(leader) = cluster.leader(group) {
                cluster.propose(leader, group);
            }
        }
        cluster.run(Duration::from_millis(50));
    }
    cluster.start(away);
    let mut most = 0;
    for _ in 0..5_000 {
        cluster.run(Duration::from_millis(2));
        let engines = cluster.ids().into_iter().filter_map(|id| cluster.engine(id));
        most = most.max(engines.map(kontiki_engine::Engine::snapshots_under_way).max().unwrap_or(0));
    }
    assert!(cluster.snapshots_sent >= GROUPS, "{} groups of {GROUPS} needed one", cluster.snapshots_sent);
    assert_eq!(most, 16);
    cluster.converge();
}

#[test]
fn entries_from_the_disk_are_paced() {
    let took = [0, 40_000].map(|snapshot_bytes_per_second| {
        let mut settings = Settings { snapshot_bytes_per_second, ..Settings::default() };
        settings.raft.append_bytes_max = 1_000;
        let mut cluster = Cluster::new(1, 3, 1, settings);
        cluster.run(Duration::from_secs(3));
        let leader = cluster.leader(GROUP).unwrap();
        let away = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
        cluster.crash(away);
        for _ in 0..400 {
            cluster.propose_filled(leader, GROUP, 400);
            cluster.run(Duration::from_millis(100));
        }
        cluster.start(away);
        let took = catch_up(&mut cluster, away);
        assert_eq!(cluster.snapshots_sent, 0);
        took
    });
    assert!(took[0] < Duration::from_secs(1) && took[1] > Duration::from_secs(2), "{took:?}");
}

#[test]
fn entries_from_the_disk_are_sent_in_small_messages() {
    let mut cluster = Cluster::new(1, 3, 1, Settings::default());
    cluster.segment_bytes = 8 << 20;
    for id in cluster.ids() {
        cluster.crash(id);
        cluster.start(id);
    }
    cluster.run(Duration::from_secs(3));
    let leader = cluster.leader(GROUP).unwrap();
    let away = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.crash(away);
    for _ in 0..200 {
        cluster.propose_filled(leader, GROUP, 30_000);
        cluster.run(Duration::from_millis(20));
    }
    let before = cluster.large_messages;
    cluster.start(away);
    catch_up(&mut cluster, away);
    assert_eq!(cluster.snapshots_sent, 0);
    // The probe is not paced.
    assert!(cluster.large_messages - before <= 1, "{} large messages", cluster.large_messages - before);
}
