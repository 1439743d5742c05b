//! Measures what a list of keys costs the state alone: processor time for each list, for different sizes of values.
//!
//!     cargo run --release -p kontiki-kv --example lists -- --limits 100,500 1024 4096 16384
//!
//! It puts 20,000 keys (`--keys`) in order, or in random order (`--order random`), with a checkpoint for every 48 MiB
//! and one at the end. So all values are where a restart would find them: small ones in the state file, and large ones
//! in the log. Then it reads lists that begin at random keys, and copies them as a response would. The state file and
//! the log are in a new directory under `TMPDIR`.
#![allow(clippy::print_stdout, reason = "a program's output")]

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_kv::{Command, KeptSegments, KeyRange, Kv, LogPart, Options, PutRequest, RangeRequest, Reader, ValueLog};
use kontiki_world::platform::thread_cpu_time;
use redb::backends::FileBackend;

/// The same allocator as in a member.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The memory that is filled before a checkpoint, and the length of a log segment, as in a member.
const CHECKPOINT_BYTES: usize = 48 << 20;
const SEGMENT_BYTES: u64 = 16 << 20;
/// Each case is measured for this long, in turn with the others.
const TURN: Duration = Duration::from_millis(400);
const TURNS: usize = 5;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// A log in which each command is a part of its own. All its segments are kept.
#[derive(Clone, Debug)]
struct Log(Arc<Mutex<Segments>>, PathBuf);

#[derive(Debug, Default)]
struct Segments {
    files: Vec<Arc<File>>,
    end: u64,
    /// The parts since the last checkpoint.
    parts: Vec<LogPart>,
}

impl Log {
    fn segments(&self) -> std::sync::MutexGuard<'_, Segments> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn append(&self, index: u64, entry: &[u8]) -> io::Result<()> {
        let mut segments = self.segments();
        if segments.files.is_empty() || segments.end + entry.len() as u64 > SEGMENT_BYTES {
            let path = self.1.join(format!("{}.log", segments.files.len()));
            segments.files.push(Arc::new(File::options().read(true).write(true).create_new(true).open(path)?));
            segments.end = 0;
        }
        let (segment, offset, bytes) = (segments.files.len() as u64 - 1, segments.end, entry.len() as u64);
        segments.files[segment as usize].write_all_at(entry, offset)?;
        segments.end += bytes;
        segments.parts.push(LogPart { segment, segment_bytes: SEGMENT_BYTES, offset, bytes, last: index });
        Ok(())
    }

    fn part(&self, index: u64) -> Option<LogPart> {
        let segments = self.segments();
        let at = segments.parts.binary_search_by_key(&index, |part| part.last).ok()?;
        Some(segments.parts[at])
    }
}

impl ValueLog for Log {
    fn kept(&self) -> io::Result<Vec<u64>> {
        Ok((0..self.segments().files.len() as u64).collect())
    }

    fn keep(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, segment: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let file = self.segments().files.get(segment as usize).map(Arc::clone).ok_or(io::ErrorKind::NotFound)?;
        file.read_exact_at(out, offset)
    }

    fn release(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
}

struct Store {
    kv: Kv,
    log: Log,
    index: u64,
}

impl Store {
    fn open(directory: &Path) -> Outcome<Store> {
        fs::create_dir(directory)?;
        let log = Log(Arc::default(), directory.to_owned());
        let file = File::options().read(true).write(true).create_new(true).open(directory.join("state"))?;
        let kv = Kv::open_beside(
            KeptSegments::of(log.clone()),
            FileBackend::new(file)?,
            Options { salt: 1, ..Options::default() },
        )?;
        Ok(Store { kv, log, index: 0 })
    }

    fn put(&mut self, key: u64, value: &[u8]) -> Outcome<()> {
        self.index += 1;
        let put = PutRequest { key: key_of(key), value: Bytes::copy_from_slice(value), ..PutRequest::default() };
        let command = Command::Put(put);
        self.log.append(self.index, &command.encode())?;
        self.kv.batch().apply(self.index, 1, &command)?;
        if self.kv.memory_bytes() >= CHECKPOINT_BYTES { self.checkpoint() } else { Ok(()) }
    }

    fn checkpoint(&mut self) -> Outcome<()> {
        if let Some(mut checkpoint) = self.kv.begin_checkpoint(Bytes::new()) {
            checkpoint.find_in_log(|index| self.log.part(index));
            drop(self.kv.finish_checkpoint(checkpoint.run()?));
            self.log.segments().parts.clear();
        }
        Ok(())
    }
}

fn key_of(key: u64) -> Bytes {
    format!("load/{key:016}").into()
}

/// A pseudo-random number. The sequence is the same in each run.
fn next(random: &mut u64) -> u64 {
    *random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
    *random >> 32
}

fn list(key: u64, limit: i64) -> RangeRequest {
    RangeRequest { range: KeyRange { key: key_of(key), range_end: "load0".into() }, limit, ..RangeRequest::default() }
}

/// Reads and copies lists for a while. Returns the number of lists.
fn read(reader: &Reader, keys: u64, limit: i64, random: &mut u64) -> Outcome<u64> {
    let (begun, mut lists, mut answer) = (Instant::now(), 0, Vec::new());
    while begun.elapsed() < TURN {
        let request = list(next(random) % (keys - limit as u64), limit);
        answer.clear();
        let (result, _) = reader.range(&request)?;
        assert_eq!(result.kvs.len(), limit as usize);
        for kv in &result.kvs {
            answer.extend_from_slice(&kv.key);
            answer.extend_from_slice(&kv.value);
        }
        lists += 1;
    }
    Ok(lists)
}

fn measure(directory: &Path, keys: u64, in_order: bool, value: usize, limits: &[i64]) -> Outcome<()> {
    let mut store = Store::open(&directory.join(value.to_string()))?;
    let mut random = 1;
    let mut order: Vec<u64> = (0..keys).collect();
    if !in_order {
        (1..order.len()).for_each(|at| order.swap(at, next(&mut random) as usize % (at + 1)));
    }
    let mut bytes = vec![7; value];
    for key in order {
        bytes[..8].copy_from_slice(&key.to_le_bytes());
        store.put(key, &bytes)?;
    }
    store.checkpoint()?;
    let reader = store.kv.reader();
    let mut best = vec![f64::MAX; limits.len()];
    for _ in 0..TURNS {
        for (best, &limit) in best.iter_mut().zip(limits) {
            let before = thread_cpu_time();
            let lists = read(&reader, keys, limit, &mut random)?;
            let spent = thread_cpu_time() - before;
            *best = best.min(spent.as_nanos() as f64 / 1e3 / lists as f64);
        }
    }
    for (micros, limit) in best.iter().zip(limits) {
        println!("{value:>6} bytes, {limit:>4} keys: {micros:8.1} µs, {:5.2} for each key", micros / *limit as f64);
    }
    Ok(())
}

fn main() -> Outcome<()> {
    let (mut keys, mut in_order, mut limits, mut sizes) = (20_000, true, vec![100, 500], Vec::new());
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        let mut word = || arguments.next().ok_or_else(|| format!("{argument} needs a value"));
        match &argument[..] {
            "--keys" => keys = word()?.parse()?,
            "--order" => in_order = word()? != "random",
            "--limits" => limits = word()?.split(',').map(str::parse).collect::<Result<_, _>>()?,
            size => sizes.push(size.parse()?),
        }
    }
    let directory = std::env::temp_dir().join(format!("kontiki-lists-{}", std::process::id()));
    fs::create_dir(&directory)?;
    let measured = sizes.into_iter().try_for_each(|size| measure(&directory, keys, in_order, size, &limits));
    io::stdout().flush()?;
    fs::remove_dir_all(&directory)?;
    measured
}
