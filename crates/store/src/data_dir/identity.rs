//! The identity of a data directory: its cluster, its member, the incarnation of its disk, and the first members of the
//! cluster.
//!
//! IDs are computed as in etcd. A member's ID is the first eight bytes of the SHA-1 of its sorted peer URLs and the
//! cluster's token, and a cluster's ID is the same of its members' sorted IDs.
//!
//! The file `member/identity` is plain text with one line for each fact and a checksum at the end. It is first written,
//! by renaming, before anything else that lasts. The incarnation is a random number from that moment. A member whose
//! directory was lost comes back with another incarnation, so the cluster notices it.
//!
//! The file also records the [feature level](kontiki_engine::level). Every release reads it first, and refuses a format
//! number that it does not know.

use std::path::Path;

use kontiki_code_size::ColdSort;
use kontiki_engine::level::{Level, LevelRecord, SUPPORTED_LEVEL};
use kontiki_log::Identity as LogIdentity;
use kontiki_raft::{Configuration, Incarnation, NodeId};
use kontiki_world::Disk;
use kontiki_world::data_dir::{read_file, replace_file};
use sha1::{Digest, Sha1};

use crate::error::StartError;
use crate::options::{InitialMember, Options};

const FORMAT: &str = "kontiki-identity 2";
/// The number in `FORMAT`.
const FORMAT_NUMBER: u32 = 2;
/// Replaces `FORMAT` once the member has promised a feature level, so that releases without levels refuse the directory.
const FORMAT_WITH_LEVEL: &str = "kontiki-identity 3";

/// A member's identity and its cluster's first members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's ID.
    pub cluster_id: u64,
    /// This member's ID.
    pub member_id: u64,
    /// The incarnation of its disk.
    pub incarnation: Incarnation,
    /// This member's name.
    pub name: String,
    /// `--initial-cluster-token` of the first start.
    pub token: String,
    /// True if it was added to a running cluster. Then `members` are those of that moment.
    pub joined: bool,
    /// The first members, sorted by ID.
    pub members: Vec<FirstMember>,
    /// The feature level when the file was read.
    pub level: LevelRecord,
    /// Peer URLs of members in the log, applied or not, oldest first. Not in the file.
    pub logged_urls: Vec<(u64, Vec<String>)>,
}

/// A member of the first configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstMember {
    /// Its ID.
    pub id: u64,
    /// Its name in `--initial-cluster`.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<String>,
}

fn first_eight(digest: impl AsRef<[u8]>) -> u64 {
    digest.as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// A member's ID, from its peer URLs and the cluster's token.
#[must_use]
pub fn member_id(peer_urls: &[String], token: &str) -> u64 {
    let mut urls = peer_urls.to_vec();
    urls.cold_sort();
    let mut hash = Sha1::new();
    hash.update(urls.concat());
    hash.update(token);
    first_eight(hash.finalize())
}

/// The ID of a member that is added later. The random number makes sure that it is new.
#[must_use]
pub fn added_id(peer_urls: &[String], token: &str, chance: u64) -> u64 {
    member_id(peer_urls, &format!("{token}{chance}"))
}

fn cluster_id(members: &[FirstMember]) -> u64 {
    let mut hash = Sha1::new();
    for member in members {
        hash.update(member.id.to_be_bytes());
    }
    first_eight(hash.finalize())
}

impl Identity {
    /// The identity that follows from the flags, for a new disk with this incarnation.
    ///
    /// # Errors
    /// If `--initial-cluster` does not name this member, or contains one twice.
    pub fn of(options: &Options, incarnation: Incarnation) -> Result<Identity, StartError> {
        let (initial, token) = (&options.initial_cluster, &options.initial_cluster_token);
        match options.tuning.numbered {
            None => Identity::founded(&options.name, initial, token, incarnation),
            Some(number) => {
                Identity::numbered(&options.name, initial, token, incarnation, |member| number(&member.name))
            }
        }
    }

    /// The identity of the member called `own` in a cluster with these first members and this token.
    ///
    /// # Errors
    /// If the list does not name this member, or contains one twice.
    pub fn founded(
        own: &str,
        initial: &[InitialMember],
        token: &str,
        incarnation: Incarnation,
    ) -> Result<Identity, StartError> {
        Identity::numbered(own, initial, token, incarnation, |member| member_id(&member.peer_urls, token))
    }

    pub(crate) fn numbered(
        own: &str,
        initial: &[InitialMember],
        token: &str,
        incarnation: Incarnation,
        number: impl Fn(&InitialMember) -> u64,
    ) -> Result<Identity, StartError> {
        let mut members: Vec<FirstMember> = initial
            .iter()
            .map(|member| FirstMember {
                id: number(member),
                name: member.name.clone(),
                peer_urls: member.peer_urls.clone(),
            })
            .collect();
        members.cold_sort_by_key(|member| member.id);
        if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(StartError::Configuration(format!(
                "--initial-cluster assigns the same peer URLs to members {} and {}; each member needs its own peer \
                 URLs",
                pair[0].name, pair[1].name
            )));
        }
        let Some(member) = members.iter().find(|member| member.name == own) else {
            return Err(StartError::Configuration(format!(
                "--initial-cluster does not include this member: --name is {own:?}, but the list contains {:?}; add \
                 {own}=<peer URL> to the list, or correct --name",
                members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>(),
            )));
        };
        Ok(Identity {
            cluster_id: cluster_id(&members),
            member_id: member.id,
            incarnation,
            name: own.to_owned(),
            token: token.to_owned(),
            joined: false,
            level: LevelRecord::default(),
            logged_urls: Vec::new(),
            members,
        })
    }

    /// The first configuration. It is empty for a member that joins a cluster, which receives the current one from the
    /// leader.
    #[must_use]
    pub fn configuration(&self) -> Configuration {
        if self.joined {
            return Configuration::default();
        }
        Configuration::of(self.members.iter().map(|member| NodeId(member.id)))
    }

    /// All addresses that are known for a member, the newest first.
    #[must_use]
    pub fn urls_of(&self, id: u64) -> Vec<String> {
        let heard = self.logged_urls.iter().rev().filter(|(member, _)| *member == id).flat_map(|(_, urls)| urls);
        let first = self.members.iter().filter(|member| member.id == id).flat_map(|member| &member.peer_urls);
        let mut urls: Vec<String> = Vec::new();
        for url in heard.chain(first) {
            if !urls.contains(url) {
                urls.push(url.clone());
            }
        }
        urls
    }

    /// Reads the identity of a data directory. None if it has none.
    ///
    /// # Errors
    /// If the file is damaged, has another format, or records a feature level that this release does not support.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Identity>, StartError> {
        Identity::read_supporting(disk, path, SUPPORTED_LEVEL)
    }

    /// The same for a process that supports the feature levels up to `supported`.
    pub(crate) fn read_supporting(
        disk: &dyn Disk,
        path: &Path,
        supported: u32,
    ) -> Result<Option<Identity>, StartError> {
        let io = |action, source| StartError::Io { action, path: path.to_owned(), source };
        if !disk.exists(path).map_err(|source| io("access", source))? {
            return Ok(None);
        }
        let damaged = |reason: String| StartError::Damaged { path: path.to_owned(), reason };
        let text = read_text(disk, path).map_err(|source| io("read", source))?;
        let text = text
            .ok_or_else(|| damaged("the identity file is corrupt (not valid text); restore it from a backup".into()))?;
        let identity = Identity::parse(&text).map_err(damaged)?;
        match identity.level.objection(supported) {
            Some(objection) => Err(StartError::Configuration(format!("cannot use {}: {objection}", path.display()))),
            None => Ok(Some(identity)),
        }
    }

    fn parse(text: &str) -> Result<Identity, String> {
        let first = text.lines().next().unwrap_or_default();
        if first != FORMAT && first != FORMAT_WITH_LEVEL {
            return Err(match first.strip_prefix("kontiki-identity ") {
                Some(version) => match version.parse::<u32>() {
                    Ok(older) if older < FORMAT_NUMBER => format!(
                        "the data directory has format {older}, from an older version of Kontiki, but this version \
                         reads only format {FORMAT_NUMBER}: use the version that wrote the directory"
                    ),
                    Ok(newer) => format!(
                        "the data directory has format {newer}, from a newer version of Kontiki: \
                         use the version that wrote the directory, or a later one"
                    ),
                    Err(_) => {
                        "the identity file is corrupt (its first line has no format number); restore it from a backup"
                            .into()
                    }
                },
                None => "the file is not a Kontiki identity file; use a different --data-dir".to_owned(),
            });
        }
        let damaged = || "the identity file is corrupt (checksum mismatch); restore it from a backup".to_owned();
        let (body, sum) = text.trim_end().rsplit_once('\n').ok_or_else(damaged)?;
        if sum != checksum(body) {
            return Err(damaged());
        }
        let mut identity = Identity {
            cluster_id: 0,
            member_id: 0,
            incarnation: Incarnation(0),
            name: String::new(),
            token: String::new(),
            joined: false,
            level: LevelRecord::default(),
            logged_urls: Vec::new(),
            members: Vec::new(),
        };
        for line in body.lines().skip(1) {
            let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
            let number = |text: &str| u64::from_str_radix(text, 16).map_err(|_| damaged());
            match word {
                "cluster" => identity.cluster_id = number(rest)?,
                "member" => identity.member_id = number(rest)?,
                "incarnation" => identity.incarnation = Incarnation(number(rest)?),
                "name" => identity.name = rest.to_owned(),
                "token" => identity.token = rest.to_owned(),
                "joined" => identity.joined = true,
                "level" => {
                    let (promised, committed) = rest.split_once(' ').ok_or_else(damaged)?;
                    let level = |text: &str| text.parse().map(Level::number).map_err(|_| damaged());
                    identity.level = LevelRecord { promised: level(promised)?, committed: level(committed)? };
                }
                "first" => {
                    let mut parts = rest.splitn(3, ' ');
                    let (id, urls) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
                    identity.members.push(FirstMember {
                        id: number(id)?,
                        peer_urls: urls.split(',').filter(|url| !url.is_empty()).map(str::to_owned).collect(),
                        name: parts.next().unwrap_or_default().to_owned(),
                    });
                }
                _ => {
                    return Err(format!(
                        "the identity file contains an unknown field ({word:?}); use the version of Kontiki that wrote \
                         the file"
                    ));
                }
            }
        }
        let LevelRecord { promised, committed } = &identity.level;
        if identity.incarnation == Incarnation(0) || committed.number > promised.number {
            return Err(damaged());
        }
        Ok(identity)
    }

    /// Writes the identity completely and durably.
    ///
    /// # Errors
    /// If the operating system reports one.
    pub fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), StartError> {
        let LevelRecord { promised, committed } = &self.level;
        let format = if promised.number == 0 { FORMAT } else { FORMAT_WITH_LEVEL };
        let mut body = format!(
            "{format}\ncluster {:x}\nmember {:x}\nincarnation {}\nname {}\ntoken {}",
            self.cluster_id, self.member_id, self.incarnation, self.name, self.token
        );
        if promised.number > 0 {
            body += &format!("\nlevel {} {}", promised.number, committed.number);
        }
        if self.joined {
            body += "\njoined";
        }
        for member in &self.members {
            body += &format!("\nfirst {:x} {} {}", member.id, member.peer_urls.join(","), member.name);
        }
        let failed = |source| StartError::Io { action: "write", path: path.to_owned(), source };
        replace_text(disk, path, &body).map_err(failed)
    }
}

/// Reads a small file. `None` if it is no text.
pub fn read_text(disk: &dyn Disk, path: &Path) -> std::io::Result<Option<String>> {
    Ok(String::from_utf8(read_file(disk, path, 1 << 20)?).ok())
}

/// Replaces a file with these lines and their checksum, atomically and durably.
pub fn replace_text(disk: &dyn Disk, path: &Path, body: &str) -> std::io::Result<()> {
    replace_file(disk, path, format!("{body}\n{}\n", checksum(body)).as_bytes())
}

pub(super) fn checksum(body: &str) -> String {
    let mut hash = Sha1::new();
    hash.update(body);
    format!("sha1 {:016x}", first_eight(hash.finalize()))
}

/// The identity in the log's files.
pub fn log_identity(identity: &Identity) -> LogIdentity {
    LogIdentity { cluster_id: identity.cluster_id, member_id: identity.member_id }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_and_newer_formats_are_told_apart() {
        for (number, word) in [("1", "older version"), ("4", "newer version"), ("x", "is corrupt")] {
            let error = Identity::parse(&format!("kontiki-identity {number}\nname m0\nsha1 0\n")).unwrap_err();
            assert!(error.contains(word), "{error}");
        }
    }

    #[test]
    fn a_line_of_a_later_version_is_told_from_damage() {
        let body = format!("{FORMAT}\nname m0\nfuture 1");
        let unknown = Identity::parse(&format!("{body}\n{}\n", checksum(&body))).unwrap_err();
        assert!(unknown.contains("\"future\"") && unknown.contains("unknown field"), "{unknown}");
        let damaged = Identity::parse(&format!("{body}\nsha1 0\n")).unwrap_err();
        assert!(damaged.contains("is corrupt"), "{damaged}");
    }
}
