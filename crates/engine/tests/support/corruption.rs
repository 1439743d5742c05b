//! Corruption on the simulated disks: flipped bits in stored data.

use std::path::{Path, PathBuf};

use super::*;

impl Cluster {
    /// The files of a member with data, without those that a crash left incomplete.
    fn files(&self, id: NodeId) -> Vec<PathBuf> {
        let disk = &self.members[&id].disk;
        let mut dirs = vec![PathBuf::from("/wal")];
        dirs.extend(self.groups.iter().map(|group| Path::new("/state").join(group.0.to_string())));
        let named = |dir: PathBuf| {
            let names = disk.list(&dir).unwrap();
            names.into_iter().map(move |name| dir.join(name))
        };
        dirs.into_iter().flat_map(named).filter(|path| path.extension().is_none_or(|end| end != "new")).collect()
    }

    fn contents(&self, id: NodeId, path: &Path) -> Vec<u8> {
        let file = self.members[&id].disk.open(path, OpenMode::Existing).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        // Space that was only allocated holds no data.
        let used = bytes.chunks(4_096).rposition(|chunk| chunk != &[0; 4_096][..chunk.len()]);
        bytes.truncate(used.map_or(0, |chunk| (chunk + 1) * 4_096));
        bytes
    }

    /// Flips one bit of a file, durably.
    pub fn flip(&self, id: NodeId, path: &Path, at: u64, bit: u8) {
        let file = self.members[&id].disk.open(path, OpenMode::Existing).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 1 << bit], at).unwrap();
        file.sync_data().unwrap();
    }

    /// Corrupts every copy of a command in the log of a member. Returns the number of copies.
    pub fn corrupt_entry(&self, id: NodeId, group: GroupId, index: u64) -> usize {
        let Some(command) = self.history.get(&(group, index)) else { return 0 }; // an entry of Raft itself
        let needle = [&[COMMAND], &command[..]].concat();
        let mut found = 0;
        for path in self.files(id).into_iter().filter(|path| path.starts_with("/wal")) {
            let bytes = self.contents(id, &path);
            let places: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&needle)).collect();
            for at in places {
                self.flip(id, &path, at as u64 + 12, 3);
                found += 1;
            }
        }
        found
    }

    /// Corrupts the first command after an index in the log of a member. Returns the distance to that index.
    pub fn corrupt_first(&self, id: NodeId, group: GroupId, index: u64) -> u64 {
        (0..100).find(|behind| self.corrupt_entry(id, group, index + behind) > 0).unwrap()
    }

    /// Corrupts the state of a member. False if there is no state yet.
    pub fn corrupt_state(&self, id: NodeId, group: GroupId) -> bool {
        let path = Path::new("/state").join(group.0.to_string()).join("ledger");
        let there = self.members[&id].disk.exists(&path).unwrap();
        if there {
            let length = self.members[&id].disk.open(&path, OpenMode::Existing).unwrap().len().unwrap();
            self.flip(id, &path, length / 2, 1);
        }
        there
    }

    /// At the next start of a member, its log reports that these entries are lost.
    pub fn lose(&mut self, id: NodeId, group: GroupId, first: u64, last: u64) {
        self.losses.entry(id).or_default().push((group, first, last));
    }

    /// First and last index of the log on the disk of a stopped member.
    pub fn disk_log(&self, id: NodeId, group: GroupId) -> (u64, u64) {
        let disk: Arc<dyn Disk> = Arc::new(self.members[&id].disk.clone());
        let options = LogOptions { salt: Some(7), ..LogOptions::default() };
        let identity = Identity { cluster_id: 1, member_id: id.0 };
        let (log, _) = Log::open(disk, Path::new("/wal"), identity, options).unwrap();
        (log.first(group).0, log.last(group).0)
    }

    /// A reader finds corruption in the state of a member.
    pub fn meet_corruption(&mut self, id: NodeId, group: GroupId) {
        self.members.get_mut(&id).unwrap().inbox.push(Event::Damaged(group));
    }

    /// The state machine of a member.
    pub fn ledger(&self, id: NodeId, group: GroupId) -> &Ledger {
        self.engine(id).unwrap().machine(group).unwrap()
    }

    /// Runs until a member is complete. Fails after a virtual minute.
    pub fn run_until_whole(&mut self, id: NodeId, group: GroupId) {
        for _ in 0..6_000 {
            self.run(Duration::from_millis(10));
            if !self.engine(id).unwrap().is_mending(group) {
                return;
            }
        }
        panic!("{id} is still not whole after a minute");
    }
}
