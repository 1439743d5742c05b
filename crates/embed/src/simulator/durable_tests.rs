//! Durable state machines and sessions under every fault; and state machines that break their promises.

use std::io::Read;
use std::path::Path;

use bytes::{Buf, BufMut};
use kontiki_world::data_dir::{read_file, replace_file};
use kontiki_world::{Disk, File, OpenMode};

use super::*;
use crate::batch::{Applied, Batch, Outcome, Record};
use crate::error::Error;
use crate::machine::Snapshot;
use crate::sessions::{SESSIONS_MAX, SessionId};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    None,
    /// `make_durable` does nothing.
    NoSync,
    /// The records are written before the coins, in a transaction of their own.
    RecordsFirst,
    /// They are written with the next batch.
    RecordsLate,
    /// A coin counts twice if it is the third of its batch.
    NotDeterministic,
}

/// A list of coins. A durable one has a file of transactions, each with a checksum that continues the one before.
struct Ledger<const DURABLE: bool> {
    coins: Vec<u64>,
    records: BTreeMap<u32, Vec<u8>>,
    late: Vec<Record>,
    /// With its length and its last checksum.
    file: Option<(Arc<dyn File>, u64, u32)>,
    flaw: Flaw,
}

impl<const DURABLE: bool> Ledger<DURABLE> {
    fn open(place: &Place<'_>, flaw: Flaw) -> Result<Self, Failure> {
        let mut ledger = Ledger { coins: Vec::new(), records: BTreeMap::new(), late: Vec::new(), file: None, flaw };
        if DURABLE {
            let (disk, dir) = place.disk()?;
            ledger.recover(&**disk, &dir.join("ledger"))?;
        }
        Ok(ledger)
    }

    /// Keeps the transactions before the first one that is incomplete or damaged. They are written again, because a sync that has
    /// failed may have left them only in memory.
    fn recover(&mut self, disk: &dyn Disk, path: &Path) -> Result<(), Failure> {
        let all = if disk.exists(path)? { read_file(disk, path, u64::MAX)? } else { Vec::new() };
        let (mut rest, mut sum, mut length) = (&all[..], 1, 0);
        while let (Ok(bytes), Ok(expected)) = (rest.try_get_u32_le(), rest.try_get_u32_le())
            && let Some((mut body, after)) = rest.split_at_checked(bytes as usize)
            && crc32c::crc32c_append(sum, body) == expected
        {
            (rest, sum, length) = (after, expected, all.len() - after.len());
            self.coins.extend((0..body.get_u32_le()).map(|_| body.get_u64_le()));
            while body.has_remaining() {
                let (key, bytes) = (body.get_u32_le(), body.get_u32_le());
                self.records.insert(key, body.copy_to_bytes(bytes as usize).into());
            }
        }
        replace_file(disk, path, &all[..length])?;
        self.file = Some((disk.open(path, OpenMode::Existing)?, length as u64, sum));
        Ok(())
    }

    fn commit(&mut self, coins: &[u64], records: &[Record]) -> Result<(), Failure> {
        let Some((file, length, sum)) = &mut self.file else { return Ok(()) };
        let mut body = (coins.len() as u32).to_le_bytes().to_vec();
        coins.iter().for_each(|coin| body.put_u64_le(*coin));
        for Record { key, value } in records {
            [*key, value.len() as u32].into_iter().for_each(|number| body.put_u32_le(number));
            body.put_slice(value);
        }
        *sum = crc32c::crc32c_append(*sum, &body);
        file.write_all_at(&[&(body.len() as u32).to_le_bytes()[..], &sum.to_le_bytes(), &body].concat(), *length)?;
        *length += 8 + body.len() as u64;
        Ok(())
    }
}

impl<const DURABLE: bool> BatchMachine for Ledger<DURABLE> {
    const DURABLE: bool = DURABLE;

    /// The result is the number of coins so far.
    fn apply_batch(&mut self, batch: Batch<'_>) -> Result<Applied, Failure> {
        let before = self.coins.len();
        let applied = batch.apply_each(|mut command| {
            let is_doubled = self.flaw == Flaw::NotDeterministic && self.coins.len() == before + 2;
            self.coins.extend(std::iter::repeat_n(command.bytes.get_u64_le(), 1 + usize::from(is_doubled)));
            let (count, has_digest) =
                (self.coins.len() as u64, matches!(self.flaw, Flaw::None | Flaw::NotDeterministic));
            let outcome = Outcome::from(count.to_le_bytes().to_vec());
            Ok(if has_digest { outcome.with_digest(count) } else { outcome })
        })?;
        let coins = self.coins[before..].to_vec();
        self.records.extend(applied.records().iter().map(|record| (record.key, record.value.clone())));
        match self.flaw {
            Flaw::RecordsFirst => self.commit(&[], applied.records()).and_then(|()| self.commit(&coins, &[]))?,
            Flaw::RecordsLate => {
                let late = std::mem::replace(&mut self.late, applied.records().to_vec());
                self.commit(&coins, &late)?;
            }
            Flaw::None | Flaw::NoSync | Flaw::NotDeterministic => self.commit(&coins, applied.records())?,
        }
        Ok(applied)
    }

    fn save_snapshot(&self) -> Result<Snapshot, Failure> {
        Ok(self.coins.iter().flat_map(|coin| coin.to_le_bytes()).collect::<Vec<u8>>().into())
    }

    fn load_snapshot(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        assert!(self.coins.is_empty() && self.records.is_empty());
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        self.coins = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        self.commit(&self.coins.clone(), &[])
    }

    fn stored_records(&mut self) -> Result<Vec<Record>, Failure> {
        if !DURABLE {
            return Err("it has no file".into());
        }
        Ok(self.records.iter().map(|(key, value)| Record { key: *key, value: value.clone() }).collect())
    }

    fn make_durable(&mut self) -> Result<(), Failure> {
        let late = std::mem::take(&mut self.late);
        if !late.is_empty() {
            self.commit(&[], &late)?;
        }
        let file = self.file.iter().filter(|_| self.flaw != Flaw::NoSync);
        Ok(file.into_iter().try_for_each(|(file, ..)| file.sync_data())?)
    }
}

/// What the clients of a run have been told.
#[derive(Default)]
struct Receipts {
    /// The place of each coin that was acknowledged.
    paid: BTreeMap<u64, usize>,
    /// Number of attempts without a result.
    unanswered: usize,
    /// Sessions that were closed, or reported as expired.
    ended: Vec<SessionId>,
    /// Number of sessions that were reported as expired although nobody had closed them.
    expired: usize,
    /// Number of commands that were refused in a session that was known to have ended.
    refused: usize,
    /// True once a client has begun to open so many sessions that others expire.
    is_flooded: bool,
}

type SharedReceipts = Arc<Mutex<Receipts>>;

/// Sends each coin to one member after the other until it has a result, and sometimes asks for that again.
async fn pay<M: BatchMachine>(mut client: Client<M>, receipts: SharedReceipts) -> Result<(), String> {
    let (mut session, mut serial, mut coin, mut first_result) = (None, 1, client.random(u64::MAX), None);
    while let Some(group) = client.next().await {
        let Some(id) = session else {
            session = group.open_session().await.ok().map(|session| session.id());
            continue;
        };
        let place = match group.propose_once(id, serial, coin.to_le_bytes()).await {
            Ok(mut result) => result.get_u64_le() as usize,
            Err(Error::SessionExpired) if receipts.lock().is_flooded => {
                let mut receipts = receipts.lock();
                receipts.expired += 1;
                receipts.ended.push(id);
                session = None;
                serial = 1;
                coin = client.random(u64::MAX);
                first_result = None;
                continue;
            }
            Err(error @ (Error::SessionExpired | Error::ResultLost)) => return Err(error.to_string()),
            Err(_) => {
                receipts.lock().unanswered += 1;
                continue;
            }
        };
        if *first_result.get_or_insert(place) != place {
            return Err(format!("coin {coin} has had the results {first_result:?} and {place}"));
        }
        receipts.lock().paid.insert(coin, place);
        if client.random(4) > 0 {
            (serial, coin, first_result) = (serial + 1, client.random(u64::MAX), None);
        }
    }
    Ok(())
}

/// Opens sessions and closes them later, so that their slots are free for a while. With `floods`, it once opens so many that idle
/// ones expire.
async fn open_and_close<M: BatchMachine>(
    mut client: Client<M>,
    receipts: SharedReceipts,
    floods: bool,
) -> Result<(), String> {
    let mut idle: Vec<SessionId> = Vec::new();
    let mut is_opening = true;
    while let Some(group) = client.next().await {
        if client.random(4) > 0 {
            continue;
        }
        is_opening = idle.is_empty() || is_opening && idle.len() < 6;
        if is_opening {
            idle.extend(group.open_session().await.map(|session| session.id()));
        } else if floods && !receipts.lock().is_flooded && client.random(8) == 0 {
            receipts.lock().is_flooded = true;
            for _ in 0..SESSIONS_MAX {
                if group.open_session().await.is_err() {
                    break;
                }
            }
            let session = idle.remove(0);
            if group.propose_once(session, 1, client.random(u64::MAX).to_le_bytes()).await == Err(Error::SessionExpired)
            {
                let mut receipts = receipts.lock();
                receipts.expired += 1;
                receipts.ended.push(session);
            }
        } else {
            let session = idle.swap_remove(client.random(idle.len() as u64) as usize);
            if group.close_session(session).await.is_ok() {
                receipts.lock().ended.push(session);
            }
        }
    }
    Ok(())
}

/// Sends commands in sessions that have ended. No member may execute them, whatever it has been through since.
async fn use_ended_sessions<M: BatchMachine>(mut client: Client<M>, receipts: SharedReceipts) -> Result<(), String> {
    while let Some(group) = client.next().await {
        let age = client.random(8) as usize;
        let Some(session) = receipts.lock().ended.iter().rev().nth(age).copied() else { continue };
        match group.propose_once(session, u64::MAX, client.random(u64::MAX).to_le_bytes()).await {
            Ok(_) => return Err(format!("a command was executed in {session:?}, which had ended")),
            Err(Error::SessionExpired) => receipts.lock().refused += 1,
            Err(_) => {}
        }
    }
    Ok(())
}

/// Only reads, so it is never stuck in a write while a member is stale. Each read must show all acknowledged coins.
async fn audit<const DURABLE: bool>(
    mut client: Client<Ledger<DURABLE>>,
    receipts: SharedReceipts,
) -> Result<(), String> {
    while let Some(group) = client.next().await {
        let acknowledged = receipts.lock().paid.len();
        if let Ok(count) = group.read(|ledger| ledger.coins.len()).await
            && count < acknowledged
        {
            return Err(format!("a read shows {count} coins, but {acknowledged} were acknowledged"));
        }
    }
    Ok(())
}

fn run<const DURABLE: bool>(seed: u64, profile: Profile, flaw: Flaw) -> Result<Receipts, Violation> {
    let receipts = SharedReceipts::default();
    let mut simulation = Simulation::open(move |place| Ledger::<DURABLE>::open(place, flaw));
    for _ in 0..4 {
        let receipts = Arc::clone(&receipts);
        simulation = simulation.client(move |client| pay(client, Arc::clone(&receipts)));
    }
    // A flawed state machine is to be found by its coins alone.
    if flaw == Flaw::None {
        let [of_opener, of_user, of_auditor] = [(); 3].map(|()| Arc::clone(&receipts));
        simulation = simulation
            .client(move |client| open_and_close(client, Arc::clone(&of_opener), seed % 2 == 1))
            .client(move |client| use_ended_sessions(client, Arc::clone(&of_user)))
            .client(move |client| audit(client, Arc::clone(&of_auditor)));
    }
    let expected = Arc::clone(&receipts);
    let simulation = simulation.check(move |ledgers| {
        ledgers.iter().try_for_each(|Ledger { coins, .. }| {
            let is_whole = expected.lock().paid.iter().all(|(coin, place)| coins.get(place - 1) == Some(coin));
            let is_once = coins.iter().collect::<BTreeSet<_>>().len() == coins.len();
            let is_right = is_whole && is_once && *coins == ledgers[0].coins;
            is_right.then_some(()).ok_or(format!("none lost: {is_whole}; none doubled: {is_once}"))
        })
    });
    let mut faults = Faults { duration: Duration::from_secs(40), ..Faults::draw(seed, profile) };
    if matches!(profile, Profile::Disk | Profile::Default) {
        faults = faults.with_storage_faults();
    }
    simulation.run_with(faults)?;
    Ok(std::mem::take(&mut *receipts.lock()))
}

/// `SESSION_SEEDS=1000` in the environment runs more.
fn run_all_profiles<const DURABLE: bool>() {
    use Profile::{Clocks, Crashes, Default, Disk, Leaders, Membership, Network};
    let seeds = std::env::var("SESSION_SEEDS").map_or(14, |seeds| seeds.parse().unwrap());
    let mut runs = Vec::new();
    let mut failures = Vec::new();
    for (seed, profile) in
        (0..seeds).zip([Crashes, Network, Disk, Membership, Leaders, Clocks, Default].into_iter().cycle())
    {
        match run::<DURABLE>(seed, profile, Flaw::None) {
            Ok(receipts) => runs.push(receipts),
            Err(violation) => failures.push(format!("seed {seed}, {profile:?}: {violation}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let total = |count: fn(&Receipts) -> usize| runs.iter().map(count).sum::<usize>() as u64;
    assert!(total(|run| run.paid.len()) > 100 * seeds, "too few coins were paid");
    assert!(total(|run| run.unanswered) > seeds, "too few attempts had no result");
    assert!(total(|run| run.refused) > 10 * seeds, "too few commands were sent in ended sessions");
    assert!(total(|run| run.expired) > 0, "no session has expired");
}

#[test]
fn a_durable_machine_has_each_command_of_a_session_once() {
    run_all_profiles::<true>();
}

#[test]
fn a_machine_in_memory_has_each_command_of_a_session_once() {
    run_all_profiles::<false>();
}

#[test]
fn a_machine_that_breaks_a_promise_is_found() {
    for (flaw, words) in [
        (Flaw::NoSync, "had reported commands up to"),
        (Flaw::RecordsFirst, "none lost: false"),
        (Flaw::RecordsLate, "none doubled: false"),
        (Flaw::NotDeterministic, "diverged from the state of"),
    ] {
        let mut violations = (0..60).filter_map(|seed| run::<true>(seed, Profile::Crashes, flaw).err());
        assert!(violations.any(|violation| violation.what.contains(words)), "{flaw:?} was not found");
    }
}
