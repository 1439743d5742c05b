//! Compares the storage of the sharded store with redb and fjall.
//!
//! ```text
//! cargo run --release --manifest-path benches/engines/Cargo.toml
//! ```
//!
//! A store has one engine for all of its ranges. Their rows share one key space: four bytes for the area, then the key.
//! Writes arrive as sorted batches of 32 MiB that are made durable at once, because the Raft log is the only sync for each
//! write. The keys are spread over 1,000 ranges and arrive in random order, and the values cannot be compressed.
//!
//! Each engine runs in a process of its own. It loads all keys, overwrites as many random ones, is opened again, and then
//! reads with one thread. Processor time and bytes include what the engine's threads do afterwards; rows per second do not.
//! The data fits into the operating system's cache. BENCH_DIR is the place for it. This needs Linux.

mod engines;
mod usage;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;
use std::{env, fs};

use engines::{Engine, Row};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The number of keys, and the size of each value.
const SHAPES: [(u64, usize); 2] = [(200_000, 1024), (1_000_000, 100)];
const RANGES: u64 = 1000;
const BATCH_BYTES: usize = 32 << 20;
const KEY_BYTES: usize = 24;
const GETS: u64 = 100_000;
const SCANS: u64 = 5000;
const SCAN_ROWS: usize = 100;

fn main() -> Result<()> {
    match env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [] => SHAPES.into_iter().try_for_each(|(keys, value_bytes)| compare(keys, value_bytes)),
        [engine, keys, value_bytes] => {
            let parent = env::var_os("BENCH_DIR").map_or_else(env::temp_dir, PathBuf::from);
            let directory = parent.join(format!("engines-{}", std::process::id()));
            fs::create_dir(&directory)?;
            let outcome = measure(engine, &directory, keys.parse()?, value_bytes.parse()?);
            fs::remove_dir_all(&directory)?;
            outcome
        }
        _ => Err("give no arguments to compare all engines, or ENGINE KEYS VALUE_BYTES to measure one".into()),
    }
}

/// Measures one engine after the other, and prints a table with a column for each.
fn compare(keys: u64, value_bytes: usize) -> Result<()> {
    let mut table: Vec<String> = Vec::new();
    for engine in engines::NAMES {
        let arguments = [engine, &keys.to_string(), &value_bytes.to_string()];
        let output = Command::new(env::current_exe()?).args(arguments).stderr(Stdio::inherit()).output()?;
        if !output.status.success() {
            return Err(format!("{engine} ended with {}", output.status).into());
        }
        for (i, line) in String::from_utf8(output.stdout)?.lines().enumerate() {
            let (name, figure) = line.split_once('\t').ok_or("a line without a figure")?;
            if i == table.len() {
                table.push(format!("| {name} |"));
            }
            table[i] += &format!(" {figure} |");
        }
    }
    println!("| {keys} keys, values of {value_bytes} bytes | {} |", engines::NAMES.join(" | "));
    println!("|---|{}\n{}\n", "--:|".repeat(engines::NAMES.len()), table.join("\n"));
    Ok(())
}

fn measure(name: &str, directory: &Path, keys: u64, value_bytes: usize) -> Result<()> {
    let engine = engines::open(name, directory)?;
    report("empty: memory of the process, MiB", usage::resident_mib()?);
    report("empty: threads", usage::threads()?);
    write("load", &*engine, 0..keys, value_bytes)?;
    write("overwrite", &*engine, (0..keys).map(|i| mix(keys + i) % keys), value_bytes)?;
    report("on the disk, MiB", usage::disk_mib(directory)?);
    drop(engine);

    let began = Instant::now();
    let engine = engines::open(name, directory)?;
    report("open again, ms", began.elapsed().as_secs_f64() * 1e3);
    usage::wait_until_idle();
    read("get", GETS, keys, |key| Ok(engine.get(key)? == Some(value_bytes)))?;
    read("scan of 100 rows", SCANS, keys, |key| Ok(engine.scan(key, SCAN_ROWS)? > 0))?;
    report("most memory, with one batch, MiB", usage::peak_resident_mib()?);
    Ok(())
}

/// Writes the keys with these numbers. The time for making the batches is not counted.
fn write(phase: &str, engine: &dyn Engine, mut numbers: impl Iterator<Item = u64>, value_bytes: usize) -> Result<()> {
    let row_bytes = KEY_BYTES + value_bytes;
    let values: Vec<u8> = (0..BATCH_BYTES as u64 / 8).flat_map(|i| mix(i).to_le_bytes()).collect();
    let (mut count, mut seconds, mut preparing) = (0.0, 0.0, 0.0);
    let (processor, written) = (usage::processor_seconds(), usage::written_bytes()?);
    loop {
        let before = usage::own_thread_seconds();
        let mut keys: Vec<_> = numbers.by_ref().take(BATCH_BYTES / row_bytes).map(key).collect();
        keys.sort_unstable();
        keys.dedup();
        let rows: Vec<Row<'_>> = keys.iter().map(|key| &key[..]).zip(values.chunks(value_bytes)).collect();
        preparing += usage::own_thread_seconds() - before;
        if rows.is_empty() {
            break;
        }
        let began = Instant::now();
        engine.write(&rows)?;
        seconds += began.elapsed().as_secs_f64();
        count += rows.len() as f64;
    }
    usage::wait_until_idle();
    let (processor, written) = (usage::processor_seconds() - processor - preparing, usage::written_bytes()? - written);
    report(&format!("{phase}: rows per second"), count / seconds);
    report(&format!("{phase}: processor for each row, µs"), processor * 1e6 / count);
    report(&format!("{phase}: bytes written for each byte"), written / (count * row_bytes as f64));
    Ok(())
}

/// Reads at `count` random keys. `found` returns true if the result is right.
fn read(phase: &str, count: u64, keys: u64, found: impl Fn(&[u8]) -> Result<bool>) -> Result<()> {
    let before = usage::processor_seconds();
    for i in 0..count {
        let number = mix(!i) % keys;
        if !found(&key(number))? {
            return Err(format!("{phase}: key {number} is missing").into());
        }
    }
    report(&format!("{phase}: processor, µs"), (usage::processor_seconds() - before) * 1e6 / count as f64);
    Ok(())
}

/// The area, the range's part of the key space, and a random place in it.
fn key(number: u64) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..4].copy_from_slice(&1u32.to_be_bytes());
    key[4..8].copy_from_slice(&((number % RANGES) as u32).to_be_bytes());
    key[8..16].copy_from_slice(&mix(number).to_be_bytes());
    key[16..].copy_from_slice(&number.to_be_bytes());
    key
}

/// A number that looks random, and is always the same for the same input (SplitMix64).
fn mix(number: u64) -> u64 {
    let mut x = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

fn report(name: &str, figure: f64) {
    let digits = usize::from(figure < 100.0 && figure.fract() != 0.0);
    println!("{name}\t{figure:.digits$}");
}
