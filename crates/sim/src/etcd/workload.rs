//! The clients of a run and how busy they are, drawn from the seed.

use std::sync::Arc;
use std::time::Duration;

use kontiki_store::WatchBounds;
use kontiki_world::Random;

use super::client::{Client, Line, Site};
use super::clients::sizes::{self, Sizes};
use super::clients::{admin, bursts, changes, crowds, elections, keys, leases, locks, ranges, txns, watches};
use super::requests::KeySpace;
use crate::random::{purpose, stream};

/// The number of clients of each kind, and their behaviour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mix {
    /// Decides what each client does.
    pub seed: u64,
    /// Clients that put, get and delete keys.
    pub keys: u32,
    /// Clients that use a key of their own.
    pub own: u32,
    /// Clients that read ranges.
    pub ranges: u32,
    /// Clients that send transactions.
    pub txns: u32,
    /// Clients that watch.
    pub watches: u32,
    /// Clients that use leases.
    pub leases: u32,
    /// Clients that use locks.
    pub locks: u32,
    /// Clients that take part in elections.
    pub elections: u32,
    /// Clients that compact revisions.
    pub compactors: u32,
    /// Administrators.
    pub admins: u32,
    /// True if administrators move the leader.
    pub moves_leader: bool,
    /// Clients that send many writes at once.
    pub bursts: u32,
    /// Maximum number of these writes.
    pub burst_writes_max: u64,
    /// Clients that write something whose size is close to a limit.
    pub sizes: u32,
    /// Clients that have many leases, if members can send each other that much.
    pub crowds: u32,
    /// The average pause of a client between two calls.
    pub thinks: Duration,
    /// The number of shared keys.
    pub key_space: u64,
    /// Maximum length of a value.
    pub value_bytes_max: u64,
    /// Maximum delay between clients and members, in one direction.
    pub delay_max: Duration,
    /// One in this many responses is lost. Zero means none.
    pub loses_one_in: u64,
    /// Limits for events that wait for slow watches.
    pub watch: WatchBounds,
}

impl Mix {
    /// The mix for a seed, with about ten to twenty calls in a second.
    #[must_use]
    pub fn drawn(seed: u64) -> Mix {
        let mut random = Random::new(seed);
        let mut upto = |most: u64| u32::try_from(random.below(most + 1)).unwrap_or(0);
        let mut mix = Mix {
            keys: 1 + upto(3),
            own: upto(2),
            ranges: upto(2),
            txns: upto(3),
            watches: 1 + upto(3),
            leases: upto(2),
            locks: if upto(1) == 0 { 0 } else { 2 + upto(1) },
            elections: if upto(3) == 0 { 2 } else { 0 },
            compactors: u32::from(upto(2) > 0),
            admins: upto(1),
            moves_leader: upto(1) > 0,
            bursts: u32::from(upto(4) == 0),
            ..Mix::calm(seed)
        };
        mix.sizes = u32::from(random.below(3) == 0);
        mix.crowds = u32::from(random.below(3) == 0);
        mix.key_space = 3 + random.below(30);
        mix.value_bytes_max = [0, 100, 6_000][usize::try_from(random.below(3)).unwrap_or(0)];
        mix.loses_one_in = if random.one_in(2) { 100 + random.below(400) } else { 0 };
        let rate = 8 + random.below(12);
        mix.thinks = Duration::from_millis(1_000 * mix.weight() / rate);
        let mut few = || [1, 16, 256, 8_192][usize::try_from(random.below(4)).unwrap_or(0)];
        mix.watch = WatchBounds { published_events: few(), queued_events: few(), ..mix.watch };
        mix
    }

    /// About how many calls all clients make during the pause of one client.
    fn weight(&self) -> u64 {
        let (light, heavy) =
            (self.keys + self.own + self.ranges, self.txns + self.leases + self.locks + self.elections);
        u64::from(light + 2 * heavy).max(1)
    }

    /// Clients of every kind, without lost responses.
    #[must_use]
    pub fn calm(seed: u64) -> Mix {
        Mix {
            seed,
            keys: 3,
            own: 1,
            ranges: 1,
            txns: 2,
            watches: 2,
            leases: 1,
            locks: 2,
            elections: 1,
            compactors: 1,
            admins: 1,
            moves_leader: false,
            bursts: 0,
            sizes: 0,
            crowds: 0,
            burst_writes_max: 200,
            thinks: Duration::from_millis(700),
            key_space: 12,
            value_bytes_max: 100,
            delay_max: Duration::from_millis(2),
            loses_one_in: 0,
            watch: WatchBounds::default(),
        }
    }

    pub(crate) fn without_clients(seed: u64) -> Mix {
        let calm = Mix::calm(seed);
        Mix {
            keys: 0,
            own: 0,
            ranges: 0,
            txns: 0,
            watches: 0,
            leases: 0,
            locks: 0,
            elections: 0,
            compactors: 0,
            admins: 0,
            ..calm
        }
    }

    /// Many more clients, requests and bytes.
    #[must_use]
    pub fn storm(seed: u64) -> Mix {
        let drawn = Mix::drawn(seed);
        Mix {
            keys: 12,
            txns: 6,
            watches: 6,
            locks: 4,
            bursts: 2,
            burst_writes_max: 600,
            thinks: Duration::from_millis(40),
            value_bytes_max: 16_000,
            ..drawn
        }
    }

    pub(crate) fn line(&self) -> Line {
        Line { delay_max: self.delay_max, loses_one_in: self.loses_one_in }
    }

    fn shared_keys(&self) -> KeySpace {
        KeySpace { prefix: "k/", keys: self.key_space, hot: 2 }
    }

    /// Starts the client that looks for deposed leaders.
    pub(crate) fn begin_reads_at_deposed_leaders(&self, site: &Arc<Site>) {
        let client = Client::new(site, stream(self.seed, purpose::STALE_ACTORS, 0).next_u64());
        site.spawner.spawn(changes::run_deposed(client, self.shared_keys()));
    }

    /// Starts all clients.
    pub(crate) fn begin(&self, site: &Arc<Site>, sizes: &Sizes) {
        let mut random = Random::new(self.seed ^ 0x636c_6965_6e74_7321);
        let mut each = |count: u32, begin: &dyn Fn(Client)| {
            (0..count).for_each(|_| begin(Client::new(site, random.next_u64())));
        };
        let spawner = &site.spawner;
        let space = self.shared_keys();
        let thinks = self.thinks;
        let leased = KeySpace { prefix: "l/", keys: 4, hot: 2 };
        let (bytes, most) = (self.value_bytes_max, self.burst_writes_max);
        each(self.keys, &|client| spawner.spawn(keys::run(client, space.clone(), bytes, thinks)));
        each(self.own, &|client| spawner.spawn(keys::run_own(client, 2 * thinks)));
        each(self.ranges, &|client| spawner.spawn(ranges::run(client, space.clone(), thinks)));
        each(self.txns, &|client| spawner.spawn(txns::run(client, space.clone(), thinks)));
        each(self.watches, &|client| spawner.spawn(watches::run(client, space.clone())));
        each(self.leases, &|client| spawner.spawn(leases::run(client, leased.clone(), 2 * thinks)));
        each(self.locks, &|client| spawner.spawn(locks::run(client, 4 * thinks)));
        each(self.elections, &|client| spawner.spawn(elections::run(client, 4 * thinks)));
        each(self.compactors, &|client| spawner.spawn(admin::run_compactor(client, 40 * thinks)));
        each(self.admins, &|client| spawner.spawn(admin::run(client, 10 * thinks, self.moves_leader)));
        each(u32::from(self.bursts > 0 || self.moves_leader), &|client| {
            spawner.spawn(changes::run(client, space.clone()))
        });
        each(u32::from(self.leases > 0), &|client| spawner.spawn(changes::run_lease(client)));
        each(self.bursts, &|client| spawner.spawn(bursts::run(client, space.clone(), 100 * thinks, most, bytes)));
        each(self.sizes, &|client| spawner.spawn(sizes::run(client, sizes.clone(), 10 * thinks)));
        if sizes.are_applied_slowly() {
            each(1, &|client| spawner.spawn(bursts::run_backlog(client, space.clone())));
        }
        if sizes.are_large() {
            each(self.crowds, &|client| spawner.spawn(crowds::run(client, 20 * thinks)));
        }
    }
}
