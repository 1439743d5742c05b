//! Rewriting the file, to make it smaller, while the machine works.

use super::*;
use crate::{CheckpointDone, Rewrite, Table};

/// A machine whose file is mostly empty.
fn bloated() -> Machine {
    let mut machine = Machine::new();
    for n in 0..600 {
        machine.put(&format!("k{n:03}"), &"v".repeat(4_000));
    }
    machine.checkpoint();
    machine.must(&delete("k1", "k58"));
    machine.compact();
    for _ in 0..5 {
        machine.put("k000", "x");
        machine.checkpoint();
    }
    machine
}

#[test]
fn a_file_is_rewritten_while_commands_go_on() {
    let mut machine = bloated();
    let (before, reader) = (machine.disk.image().len(), machine.kv.reader());
    let shrink = machine.kv.begin_shrink(bytes("opaque")).unwrap();
    let applied = shrink.applied();
    assert!(machine.kv.begin_checkpoint(Bytes::new()).is_none() && machine.kv.begin_shrink(Bytes::new()).is_none());
    machine.put("meanwhile", "1");
    let (hash, digest) = (reader.hash().unwrap(), machine.kv.digest());
    let small = Disk::default();
    let shrunk = shrink.run(small.clone(), 5, || Ok(small.clone())).unwrap();
    assert!(shrunk.kept.is_none());
    drop(machine.kv.finish_checkpoint(shrunk.done));
    machine.disk = small;
    assert!(machine.disk.image().len() < before / 2, "{} of {before}", machine.disk.image().len());
    assert_eq!((reader.hash().unwrap(), machine.kv.digest()), (hash, digest));
    let report = check_file(machine.disk.after_crash());
    assert_eq!((report.applied, report.findings), (applied, Vec::new()));
    machine.checkpoint();
    let machine = machine.crash();
    assert_eq!((machine.kv.reader().hash().unwrap(), machine.kv.digest()), (hash, digest));
    assert_eq!(machine.range(&get("meanwhile", "")).unwrap().count, 1);
}

#[test]
fn if_the_new_file_cannot_be_written_the_old_one_stays_in_use() {
    let mut machine = bloated();
    let broken = Disk::default();
    broken.break_down();
    let shrink = machine.kv.begin_shrink(Bytes::new()).unwrap();
    let shrunk = shrink.run(broken, 5, || -> io::Result<Disk> { panic!("there is no new file to install") }).unwrap();
    assert!(shrunk.kept.is_some());
    drop(machine.kv.finish_checkpoint(shrunk.done));
    machine.put("later", "1");
    let hash = machine.kv.reader().hash().unwrap();
    machine.checkpoint();
    assert_eq!(machine.crash().kv.reader().hash().unwrap(), hash);
}

#[test]
fn damage_in_the_old_file_is_reported_and_not_copied() {
    let mut machine = Machine::new();
    (0..500).for_each(|n| machine.put(&format!("k{n:03}"), &format!("value {n} {}", "v".repeat(500))));
    machine.checkpoint();
    let disk = machine.disk.after_crash();
    let mut kv = Kv::open(disk.clone(), Options { cache_bytes: 40_000, ..Options::default() }).unwrap();
    let image = disk.image();
    let places = (0..image.len() - 9).filter(|&at| &image[at..at + 9] == b"value 250").collect::<Vec<_>>();
    disk.edit(|bytes| places.iter().for_each(|&at| bytes[at] ^= 1));
    let shrink = kv.begin_shrink(Bytes::new()).unwrap();
    let error = shrink.run(Disk::default(), 5, || -> io::Result<Disk> { panic!("the new file is not complete") });
    assert!(error.unwrap_err().is_damage());
}

/// Any command that changes some table. Large values lie in the log, and compactions make the state copy them back.
fn random_command(machine: &Machine, seed: &mut u64) -> Command {
    let key = format!("k{:03}", random(seed) % 200);
    let lease = (random(seed) % 3 + 1) as i64;
    match random(seed) % 24 {
        0..8 => put(&key, &"v".repeat((random(seed) % 40) as usize)),
        8..12 => put(&key, &format!("{seed}").repeat(400)),
        12..15 => put_leased(&key, lease),
        15..18 => delete(&key, ""),
        18 => delete(&key, &format!("{}~", &key[..3])),
        19 | 20 => Command::LeaseGrant { id: lease, ttl: 9 },
        21 => Command::LeaseRevoke { id: lease },
        _ => Command::Compact { revision: machine.kv.revision() - (random(seed) % 50) as i64 },
    }
}

/// The rows of all tables, except the one with the file's format.
fn all_rows(done: &CheckpointDone) -> Vec<(Table, Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    for table in Table::ALL {
        let mut add = |key: &[u8], row: &[u8]| {
            rows.extend((key != crate::file::base::FORMAT_ROW).then(|| (table, key.to_vec(), row.to_vec())));
            Ok(true)
        };
        done.base.visit(table, &[], None, &mut add).unwrap();
    }
    rows
}

#[test]
fn a_copy_follows_the_checkpoints_between_its_steps() {
    for mut seed in (1..=24_u64).map(|seed| seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)) {
        let mut machine = Machine::with_log();
        machine.kv.batch().use_range_tombstones(1 + (random(&mut seed) % 12) as usize);
        let mut work = |machine: &mut Machine| {
            for _ in 0..random(&mut seed) % 60 {
                machine.apply(&random_command(machine, &mut seed));
            }
            machine.put("always", "new");
            machine.begin_checkpoint(bytes("opaque")).unwrap().run().unwrap()
        };
        for _ in 0..10 {
            let done = work(&mut machine);
            drop(machine.kv.finish_checkpoint(done));
        }
        let small = Disk { log: machine.disk.log.clone(), ..Disk::default() };
        let mut done = work(&mut machine);
        let mut rewrite = Rewrite::begin(&done, small.clone(), 5).unwrap();
        let mut steps = 1;
        while !rewrite.advance(&done, &mut || ()).unwrap() {
            drop(machine.kv.finish_checkpoint(done));
            done = work(&mut machine);
            steps += 1;
        }
        let installed = rewrite.install(&done, || Ok(small.clone())).unwrap();
        assert!(steps > 1 && all_rows(&installed) == all_rows(&done), "after {steps} steps");

        let hash = machine.kv.reader().hash().unwrap();
        drop(machine.kv.finish_checkpoint(installed));
        machine.disk = small;
        assert_eq!(machine.crash().kv.reader().hash().unwrap(), hash);
    }
}
