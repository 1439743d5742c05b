//! Puts a new member in the place of etcd's files, so that the process can end at any moment.
//!
//! The member is built in `member.importing`. One system call then exchanges that with `member`. So `member` is always
//! complete, and neither etcd nor Kontiki can start there with an empty store. Whatever is missing after the exchange
//! is done by the next run.
//!
//! If `member` is a link to another disk, all this happens there. If `member/wal` is one, its target is treated like a
//! `--wal-dir`, and the new member gets the same link.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};

use kontiki_cli::owner::{NewDirectory, Owner};
use kontiki_etcd_files::Error;
use kontiki_world::platform;
use rustix::fs::{Access, access};

/// The paths in a data directory.
#[derive(Debug)]
pub struct Paths {
    /// The data directory.
    pub dir: PathBuf,
    /// `member`, or the directory that it links to.
    pub member: PathBuf,
    /// The new member before the exchange, and etcd's files right after it.
    pub importing: PathBuf,
    /// Where etcd's files are kept.
    pub aside: PathBuf,
    /// The directory of the log, unless that is in `member`.
    pub wal_dir: Option<PathBuf>,
    /// True if `member/wal` is a link to that directory.
    links_log: bool,
}

impl Paths {
    /// The paths in this directory.
    pub fn of(dir: &Path, wal_dir: Option<&Path>) -> Paths {
        let member = linked_member(dir).unwrap_or_else(|| dir.join("member"));
        let usual = member.join("wal").canonicalize().ok();
        let given = wal_dir.filter(|wal_dir| usual.is_none() || wal_dir.canonicalize().ok() != usual);
        let linked = usual.filter(|_| given.is_none() && member.join("wal").is_symlink());
        Paths {
            dir: dir.to_owned(),
            importing: beside(&member, ".importing"),
            aside: beside(&member, ".etcd"),
            member,
            links_log: linked.is_some(),
            wal_dir: linked.or(given.map(Path::to_owned)),
        }
    }

    /// The directory in which `member` is exchanged.
    fn parent(&self) -> &Path {
        self.member.parent().unwrap_or(&self.dir)
    }

    /// Files of etcd that are on another disk, or behind a link, to which the new ones do not follow. Each comes with
    /// the path that has the new files.
    pub fn left_behind(&self) -> Vec<(PathBuf, PathBuf)> {
        let mut pairs = vec![("member", "member"), ("member/snap", "member/state"), ("member/snap/db", "member/state")];
        pairs.extend(self.wal_dir.is_none().then_some(("member/wal", "member/wal")));
        let is_apart = |old: &PathBuf| {
            (old.is_symlink() || is_mounted(old)) && old.canonicalize().ok().as_ref() != Some(&self.member)
        };
        let paths = pairs.into_iter().map(|(old, new)| (self.dir.join(old), self.dir.join(new)));
        paths.filter(|(old, _)| is_apart(old)).collect()
    }

    /// True if `member` belongs to Kontiki.
    pub fn is_switched(&self) -> bool {
        self.member.join("identity").exists()
    }

    /// Where etcd's directory `member` and its log are now.
    pub fn etcds(&self) -> (&Path, PathBuf) {
        let member = if self.is_switched() { &self.aside } else { &self.member };
        let log = match &self.wal_dir {
            // This link was made after the import.
            Some(dir) if self.is_switched() && self.links_log && !exists(&dir.join("etcd")) => member.join("wal"),
            Some(dir) if self.is_switched() => dir.join("etcd"),
            Some(dir) => dir.clone(),
            None => member.join("wal"),
        };
        (member, log)
    }

    /// Removes what an interrupted run has left, and begins the new member.
    pub fn begin(&self) -> Result<(), Error> {
        self.discard()?;
        let own_log = self.own_log()?;
        let in_the_way = [&self.aside, &self.importing].into_iter().chain(&own_log).find(|path| exists(path));
        if let Some(path) = in_the_way {
            return Err(Error::unusable(
                path,
                "this path is left over from an earlier import. Move it elsewhere and run the import again",
            ));
        }
        make_dir(&self.importing)?;
        sync(self.parent())
    }

    /// Removes an unfinished member. It has never run.
    pub fn discard(&self) -> Result<(), Error> {
        if !exists(&self.importing) || is_etcds(&self.importing) {
            return Ok(());
        }
        for path in self.own_log()? {
            fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        }
        fs::remove_dir_all(&self.importing).map_err(Error::io("remove", &self.importing))
    }

    /// Gives the new files to the owner of etcd's, and exchanges them.
    pub fn switch(&self) -> Result<(), Error> {
        if let Some(dir) = self.wal_dir.as_ref().filter(|_| self.links_log) {
            symlink(dir, self.importing.join("wal"))
                .map_err(Error::io("create a symbolic link in", &self.importing))?;
            sync(&self.importing)?;
        }
        if let Some(owner) = Owner::of(&self.member) {
            for path in self.own_log()?.iter().chain([&self.importing]) {
                owner.give(path).map_err(Error::io("change the owner of", path))?;
            }
        }
        sync(self.parent())?;
        platform::exchange(&self.importing, &self.member).map_err(|error| {
            let what = format!(
                "cannot atomically swap this directory with the converted one ({error}). Import with --into NEW_DIR \
                 instead"
            );
            Error::unusable(&self.member, what)
        })?;
        sync(self.parent())
    }

    /// After the exchange, moves etcd's files to where they are kept.
    pub fn finish(&self) -> Result<(), Error> {
        if !is_etcds(&self.importing) {
            return Ok(());
        }
        if let Some(dir) = &self.wal_dir {
            let aside = dir.join("etcd");
            make_dir(&aside)?;
            for path in files(dir, |stem, ending| ending == "wal" && stem.starts_with('0'))? {
                fs::rename(&path, aside.join(path.file_name().unwrap_or_default()))
                    .map_err(Error::io("move", &path))?;
            }
            sync(&aside).and(sync(dir))?;
        }
        fs::rename(&self.importing, &self.aside).map_err(Error::io("rename", &self.importing))?;
        sync(self.parent())
    }

    /// Makes the new member the only one of a directory that had none. It belongs to the owner of its new place,
    /// such as the user of a package, or else to the owner of `etcds`.
    pub fn install(&self, place: &NewDirectory, etcds: &Path) -> Result<(), Error> {
        if let Some(owner) = place.owner.or(Owner::of(etcds)) {
            place.give(owner, "member").map_err(Error::io("change the owner of", &self.dir))?;
        }
        fs::rename(&self.importing, &self.member).map_err(Error::io("rename", &self.importing))?;
        sync(self.parent())
    }

    /// Files of Kontiki's log beside those of etcd's.
    fn own_log(&self) -> Result<Vec<PathBuf>, Error> {
        let endings = ["log", "ledger", "spare", "spare-ledger", "reserve", "reserve-ledger"];
        let is_own =
            |stem: &str, ending: &str| stem.bytes().all(|byte| byte.is_ascii_digit()) && endings.contains(&ending);
        self.wal_dir.as_ref().map_or(Ok(Vec::new()), |dir| files(dir, is_own))
    }
}

/// Where the link `member` leads, if a new member can be built beside that, on the same disk.
fn linked_member(dir: &Path) -> Option<PathBuf> {
    let link = dir.join("member");
    // After an import beside the link, its files stay there.
    let is_followed = link.is_symlink() && !exists(&beside(&link, ".etcd"));
    let has_room = |real: &PathBuf| !is_mounted(real) && access(real.join(".."), Access::WRITE_OK).is_ok();
    link.canonicalize().ok().filter(|real| is_followed && has_room(real))
}

fn beside(member: &Path, ending: &str) -> PathBuf {
    let mut path = member.as_os_str().to_owned();
    path.push(ending);
    path.into()
}

/// True if a directory is the root of a file system.
fn is_mounted(dir: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    device(dir).zip(device(&dir.join(".."))).is_some_and(|(own, above)| own != above)
}

/// True if this is a directory `member` of etcd.
pub fn is_etcds(member: &Path) -> bool {
    exists(&member.join("snap/db"))
}

fn exists(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory))
}

fn make_dir(dir: &Path) -> Result<(), Error> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(Error::io("create", dir))
}

fn sync(dir: &Path) -> Result<(), Error> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(Error::io("sync", dir))
}

/// The entries of a directory, by the two parts of their names.
fn files(dir: &Path, wanted: impl Fn(&str, &str) -> bool) -> Result<Vec<PathBuf>, Error> {
    let paths =
        dir.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>());
    let is_wanted = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str()?.rsplit_once('.'));
        name.is_some_and(|(stem, ending)| wanted(stem, ending))
    };
    Ok(paths.map_err(Error::io("read", dir))?.into_iter().filter(is_wanted).collect())
}
