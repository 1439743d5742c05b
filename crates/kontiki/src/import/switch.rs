//! Puts a new member in the place of etcd's files, so that the process can end at any moment.
//!
//! The member is built in `member.importing`. One system call then exchanges that with `member`. So `member` is always
//! complete, and neither etcd nor Kontiki can start there with an empty store. Whatever is missing after the exchange
//! is done by the next run.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown};
use std::path::{Path, PathBuf};

use kontiki_etcd_files::Error;
use rustix::fs::{CWD, RenameFlags, renameat_with};

/// The paths in a data directory.
#[derive(Debug)]
pub struct Places {
    /// The data directory.
    pub dir: PathBuf,
    /// `member`.
    pub member: PathBuf,
    /// The new member before the exchange, and etcd's files right after it.
    pub importing: PathBuf,
    /// Where etcd's files are kept.
    pub aside: PathBuf,
    /// The directory of the log, unless that is in `member`.
    pub wal_dir: Option<PathBuf>,
}

impl Places {
    /// The paths in this directory.
    pub fn of(dir: &Path, wal_dir: Option<&Path>) -> Places {
        let member = dir.join("member");
        let is_usual = |wal_dir: &&Path| {
            wal_dir
                .canonicalize()
                .is_ok_and(|found| member.canonicalize().is_ok_and(|member| member.join("wal") == found))
        };
        let wal_dir = wal_dir.filter(|wal_dir| !is_usual(wal_dir)).map(Path::to_owned);
        Places {
            dir: dir.to_owned(),
            importing: dir.join("member.importing"),
            aside: dir.join("member.etcd"),
            member,
            wal_dir,
        }
    }

    /// True if `member` belongs to Kontiki.
    pub fn is_switched(&self) -> bool {
        self.member.join("identity").exists()
    }

    /// Where etcd's directory `member` and its log are now.
    pub fn etcds(&self) -> (&Path, PathBuf) {
        let member = if self.is_switched() { &self.aside } else { &self.member };
        let log = match &self.wal_dir {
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
            return Err(Error::unusable(path, "this is left from an earlier import. Move it away, and import again"));
        }
        make_dir(&self.importing)?;
        sync(&self.dir)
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
        for path in self.own_log()?.iter().chain([&self.importing]) {
            give(path, &self.member)?;
        }
        sync(&self.dir)?;
        renameat_with(CWD, &self.importing, CWD, &self.member, RenameFlags::EXCHANGE).map_err(|error| {
            let what = format!("cannot exchange it with the new member ({error}). Import with --into NEW_DIR instead");
            Error::unusable(&self.member, what)
        })?;
        sync(&self.dir)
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
        sync(&self.dir)
    }

    /// Makes the new member the only one of a directory that had none.
    pub fn install(&self, owner: &Path) -> Result<(), Error> {
        give(&self.dir, owner)?;
        fs::rename(&self.importing, &self.member).map_err(Error::io("rename", &self.importing))?;
        sync(&self.dir)
    }

    /// Files of Kontiki's log beside those of etcd's.
    fn own_log(&self) -> Result<Vec<PathBuf>, Error> {
        let endings = ["log", "ledger", "spare", "spare-ledger", "reserve", "reserve-ledger"];
        let is_own =
            |stem: &str, ending: &str| stem.bytes().all(|byte| byte.is_ascii_digit()) && endings.contains(&ending);
        self.wal_dir.as_ref().map_or(Ok(Vec::new()), |dir| files(dir, is_own))
    }
}

/// True if this is a directory `member` of etcd.
pub fn is_etcds(member: &Path) -> bool {
    exists(&member.join("snap/db"))
}

fn exists(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory))
}

fn make_dir(dir: &Path) -> Result<(), Error> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(Error::io("make", dir))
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

/// If root imports, the user who ran etcd must be able to run the member.
fn give(path: &Path, like: &Path) -> Result<(), Error> {
    fn change(path: &Path, user: u32, group: u32) -> io::Result<()> {
        if path.symlink_metadata()?.is_dir() {
            path.read_dir()?.try_for_each(|entry| change(&entry?.path(), user, group))?;
        }
        lchown(path, Some(user), Some(group))
    }
    let owner = like.metadata().map_err(Error::io("read", like))?;
    if !rustix::process::geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }
    change(path, owner.uid(), owner.gid()).map_err(Error::io("change the owner of", path))
}
