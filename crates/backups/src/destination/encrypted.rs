//! Encrypts the files of a destination in the format of [age](https://age-encryption.org/v1), so that `age --decrypt`
//! opens them.
//!
//! Such a file has `.age` after its name, which those who use the destination do not see. So a destination can have
//! files from before and after encryption was turned on, and everything that needs only names works without a key.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use age::secrecy::ExposeSecret as _;
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, IdentityFile, NoCallbacks};
use kontiki_cli::file_kinds::RANGES_DIRECTORY;
use kontiki_code_size::CollectTree;
use kontiki_sync::Mutex;

use super::error::{DestinationError, InvalidSetting};
use super::interface::{Destination, Listing, PART};

const EXTENSION: &str = ".age";
/// The content is encrypted in chunks of so many bytes, each followed by a tag. A nonce precedes the first.
const CHUNK_BYTES: u64 = 64 << 10;
const TAG_BYTES: u64 = 16;
const NONCE_BYTES: u64 = 16;
/// Limit for a file of keys, and for the header of an encrypted file.
const TEXT_BYTES_MAX: u64 = 1 << 20;

/// A destination whose new files are encrypted if there are keys.
pub struct Encrypted {
    inner: Arc<dyn Destination>,
    key_file: String,
    /// Its text.
    keys: Option<String>,
    recipients: String,
    /// What the names of the flags begin with.
    prefix: &'static str,
    /// True once a list has had a file that is not in the form in which files are written now.
    is_mixed: AtomicBool,
    /// The content's length of encrypted files, by their paths and their own lengths.
    lengths: Mutex<BTreeMap<(String, u64), u64>>,
}

/// A key that exists only in memory.
#[derive(Clone)]
pub struct Key(age::x25519::Identity);

impl Key {
    #[allow(deprecated, reason = "classic keys are much faster, and this one protects nothing real")]
    pub fn generate() -> Key {
        Key(age::x25519::Identity::generate())
    }
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encrypted")
            .field("inner", &self.inner)
            .field("recipients", &self.recipients)
            .finish_non_exhaustive()
    }
}

fn parse(keys: &str) -> io::Result<IdentityFile<NoCallbacks>> {
    IdentityFile::from_buffer(keys.as_bytes())
}

/// Reads the header of an encrypted file.
fn decrypt<'f>(keys: &str, file: impl Read + 'f) -> Result<impl Read + 'f, DecryptError> {
    let identities = parse(keys)?.into_identities()?;
    Decryptor::new_buffered(BufReader::new(file))?.decrypt(identities.iter().map(|it| &**it as &dyn age::Identity))
}

fn invalid_keys(problem: String) -> InvalidSetting {
    InvalidSetting { flag: Some("age-key-file"), problem }
}

/// The keys in a file, and their public keys. No error quotes the file.
fn read_keys(path: &str) -> Result<(String, String), InvalidSetting> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(TEXT_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| {
        invalid_keys(format!("cannot read {path}: {error}. To generate a key, run `age-keygen -o {path}`"))
    })?;
    let keys: String = kontiki_cli::settings::decode(&bytes).lines().map(|line| format!("{}\n", line.trim())).collect();
    if keys.lines().any(|line| line.starts_with("age1")) {
        return Err(invalid_keys(format!(
            "{path} contains a public key, but the private key is needed to verify backups after writing them: specify \
             the file that age-keygen created"
        )));
    }
    let wrong = || {
        invalid_keys(format!("{path} must contain keys in the format that `age-keygen` writes, without a passphrase"))
    };
    let mut recipients = Vec::new();
    parse(&keys).map_err(|_| wrong())?.write_recipients_file(&mut recipients).map_err(|_| wrong())?;
    // Their order in the file means nothing.
    let sorted: BTreeSet<String> =
        String::from_utf8_lossy(&recipients).lines().map(|key| format!("{key}\n")).collect_set();
    Ok((keys, sorted.into_iter().collect()))
}

impl Encrypted {
    /// An empty path means no keys.
    pub fn new(inner: Arc<dyn Destination>, key_file: &str, prefix: &'static str) -> Result<Encrypted, InvalidSetting> {
        let (keys, recipients) = (!key_file.is_empty()).then(|| read_keys(key_file)).transpose()?.unzip();
        Ok(Encrypted {
            inner,
            key_file: key_file.to_owned(),
            keys,
            recipients: recipients.unwrap_or_default(),
            prefix,
            is_mixed: AtomicBool::default(),
            lengths: Mutex::default(),
        })
    }

    /// Encrypts with a key that is in no file. The simulator has no key files.
    pub fn with_key(inner: Arc<dyn Destination>, Key(key): &Key) -> Encrypted {
        Encrypted {
            inner,
            key_file: String::new(),
            keys: Some(key.to_string().expose_secret().to_owned()),
            recipients: format!("{}\n", key.to_public()),
            prefix: "",
            is_mixed: AtomicBool::default(),
            lengths: Mutex::default(),
        }
    }

    fn flag(&self) -> String {
        format!("--{}age-key-file", self.prefix)
    }

    /// Whoever has replaced all keys in the file may not keep the former ones, and could then open nothing that is written with them.
    fn check_key_file(&self) -> Result<(), DestinationError> {
        // A pipe can be read only once, and a file may be removed on purpose.
        let now = Path::new(&self.key_file).is_file().then(|| read_keys(&self.key_file).ok()).flatten();
        if now.is_some_and(|(_, now)| !now.lines().any(|key| self.recipients.lines().any(|own| own == key))) {
            return Err(DestinationError::KeysReplaced { key_file: self.key_file.clone() });
        }
        Ok(())
    }

    /// The two paths that a file can have, each with true if it is encrypted. That of a new file is first.
    fn forms(&self, path: &str) -> [(String, bool); 2] {
        let (file, part) = path.strip_suffix(PART).map_or((path, ""), |file| (file, PART));
        let plain = (path.to_owned(), false);
        let encrypted = (format!("{file}{EXTENSION}{part}"), true);
        if self.keys.is_some() { [encrypted, plain] } else { [plain, encrypted] }
    }

    /// True if the directory of any cluster has them. A restored cluster gets a new directory, and its key is easily
    /// forgotten. A directory that cannot be listed may have them too, so that is an error.
    fn has_encrypted_backups(&self) -> Result<bool, DestinationError> {
        // Others, such as `lost+found`, are often unreadable. The IDs of clusters and lineages are random 64-bit numbers.
        let is_id = |part: &str| part.len() >= 10 && u64::from_str_radix(part, 16).is_ok();
        let is_of_cluster = |name: &str| match name.strip_prefix(RANGES_DIRECTORY) {
            Some(id) => id.starts_with(|first: char| first.is_ascii_digit()),
            None => name.split('-').take(2).any(is_id),
        };
        for directory in self.inner.list("")?.directories {
            let files = match self.inner.list(&format!("{directory}/backups/")) {
                Ok(listing) => listing.files,
                Err(error) if is_of_cluster(&directory) => return Err(error),
                Err(_) => continue,
            };
            if files.iter().any(|(name, _)| name.ends_with(EXTENSION)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Opens a file as it is stored.
    fn find(&self, path: &str) -> Result<(Box<dyn Read + '_>, bool), DestinationError> {
        let [usual, other] = self.forms(path);
        let open = |(path, is_encrypted): (String, bool)| self.inner.read(&path).map(|file| (file, is_encrypted));
        match open(usual) {
            Err(error) if self.is_mixed.load(Relaxed) && !error.is_archived() => {
                open(other).map_err(|second| if second.is_archived() { second } else { error })
            }
            opened => opened,
        }
    }

    /// Finds out from its name alone whether a file is encrypted.
    fn is_listed_as_encrypted(&self, path: &str) -> Result<bool, DestinationError> {
        let (directory, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        Ok(self.list(directory)?.encrypted.contains(name))
    }
}

impl Destination for Encrypted {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        let mut listing = self.inner.list(directory)?;
        for (name, _) in &mut listing.files {
            let (file, part) = name.strip_suffix(PART).map_or((&name[..], ""), |file| (file, PART));
            let plain = file.strip_suffix(EXTENSION).map(|file| format!("{file}{part}"));
            self.is_mixed.fetch_or(plain.is_some() != self.keys.is_some(), Relaxed);
            if let Some(plain) = plain {
                listing.encrypted.insert(plain.clone());
                *name = plain;
            }
        }
        Ok(listing)
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
        let Some(keys) = &self.keys else { return self.inner.write_stream(path, from, estimate) };
        self.check_key_file()?;
        let [(path, _), _] = self.forms(path);
        let mut encrypting = Encrypting::new(keys, from)
            .map_err(|error| DestinationError::failed("encrypt", self.inner.show(&path), error))?;
        self.inner.write_stream(&path, &mut encrypting, estimate + estimate / CHUNK_BYTES * TAG_BYTES)
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        let (file, is_encrypted) = self.find(path)?;
        if !is_encrypted {
            return Ok(file);
        }
        let path = self.inner.show(&format!("{path}{EXTENSION}"));
        let Some(keys) = &self.keys else { return Err(DestinationError::NoKey { path, flag: self.flag() }) };
        match decrypt(keys, file) {
            Ok(content) => Ok(Box::new(content)),
            Err(DecryptError::NoMatchingKeys) => Err(DestinationError::OtherKey { path, flag: self.flag() }),
            Err(DecryptError::Io(error)) => Err(DestinationError::failed("read", path, error)),
            Err(_) => Err(DestinationError::NotEncrypted { path }),
        }
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        let forms = if self.is_mixed.load(Relaxed) { 2 } else { 1 };
        self.forms(path).iter().take(forms).try_for_each(|(path, _)| self.inner.remove(path))
    }

    fn show(&self, path: &str) -> String {
        // The names of directories have no dot.
        let is_file = path.rsplit('/').next().is_some_and(|name| name.contains('.'));
        let [(usual, _), (other, _)] = self.forms(path);
        // Opening the file has a timeout, unlike asking the file system directly.
        let is_local = self.inner.local(&other).is_some();
        let is_other = is_file && is_local && self.is_mixed.load(Relaxed) && self.inner.read(&other).is_ok();
        self.inner.show(if !is_file {
            path
        } else if is_other {
            &other
        } else {
            &usual
        })
    }

    fn local(&self, path: &str) -> Option<PathBuf> {
        let is_encrypted = !path.is_empty() && self.inner.local(&format!("{path}{EXTENSION}"))?.exists();
        self.inner.local(path).filter(|_| !is_encrypted)
    }

    /// This needs no key. A file that was cut gets some length that its content cannot have had.
    fn length(&self, path: &str, listed: u64) -> Result<u64, DestinationError> {
        if self.keys.is_none() && !self.is_mixed.load(Relaxed) {
            return Ok(listed);
        }
        let lengths = || self.lengths.lock();
        let key = (path.to_owned(), listed);
        if let Some(length) = lengths().get(&key) {
            return Ok(*length);
        }
        let (file, is_encrypted) = self.find(path)?;
        let mut length = listed;
        if is_encrypted {
            // The header is text, and its last line begins with three dashes.
            for line in BufReader::new(file.take(TEXT_BYTES_MAX)).split(b'\n') {
                let line = line.map_err(|error| DestinationError::failed("read", self.show(path), error))?;
                length = length.saturating_sub(line.len() as u64 + 1);
                if line.starts_with(b"--- ") {
                    break;
                }
            }
            length = length.saturating_sub(NONCE_BYTES);
            length = length.saturating_sub(length.div_ceil(CHUNK_BYTES + TAG_BYTES) * TAG_BYTES);
        }
        lengths().insert(key, length);
        Ok(length)
    }

    fn recipients(&self) -> &str {
        &self.recipients
    }

    fn check_key(&self, latest: &mut dyn Iterator<Item = String>) -> Result<bool, DestinationError> {
        const DAMAGE: [io::ErrorKind; 2] = [io::ErrorKind::UnexpectedEof, io::ErrorKind::InvalidData];
        // A damaged header looks like one for another key, so the backup before it has a say too.
        let latest: Vec<String> = latest.take(2).collect();
        let mut is_locked = latest.is_empty() && self.keys.is_none() && self.has_encrypted_backups()?;
        for path in latest.iter().filter(|_| self.keys.is_some() || self.is_mixed.load(Relaxed)) {
            let file = match self.find(path) {
                Ok((file, true)) => file,
                Ok((_, false)) => break,
                // An archived backup cannot show for which key it is, and must not stop all new ones.
                Err(error) if error.is_archived() => {
                    if !self.is_listed_as_encrypted(path)? {
                        break;
                    }
                    if self.keys.is_some() {
                        return Ok(true);
                    }
                    is_locked = true;
                    continue;
                }
                Err(error) => return Err(error),
            };
            match self.keys.as_ref().map(|keys| decrypt(keys, file)) {
                None | Some(Err(DecryptError::NoMatchingKeys)) => is_locked = true,
                Some(Err(DecryptError::Io(error))) if !DAMAGE.contains(&error.kind()) => {
                    return Err(DestinationError::failed("read", self.inner.show(path), error));
                }
                Some(_) => return Ok(true),
            }
        }
        let destination = self.inner.show("");
        match (is_locked, &self.keys) {
            (false, _) => Ok(false),
            (true, None) => Err(DestinationError::WriterHasNoKey { destination, flag: self.flag() }),
            (true, Some(_)) => Err(DestinationError::WriterHasOtherKey { destination, flag: self.flag() }),
        }
    }

    /// A file can have keys that age refuses to use together, such as a post-quantum key and a classic one.
    fn check_writable(&self) -> Result<(), InvalidSetting> {
        let Some(keys) = &self.keys else { return Ok(()) };
        if Encrypting::new(keys, &mut io::empty()).is_ok() {
            return Ok(());
        }
        Err(invalid_keys(format!(
            "the keys in {} cannot be used together for encryption. To write backups, use either only post-quantum \
             keys or only classic keys. Mixing both types is allowed only for reading backups",
            self.key_file
        )))
    }
}

/// Reads the encrypted form of what another reader has. `age` itself only writes.
struct Encrypting<'a> {
    from: &'a mut dyn Read,
    writer: Option<StreamWriter<Pipe>>,
    ready: Pipe,
}

#[derive(Clone, Default)]
struct Pipe(Rc<RefCell<VecDeque<u8>>>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> Encrypting<'a> {
    fn new(keys: &str, from: &'a mut dyn Read) -> io::Result<Encrypting<'a>> {
        let recipients = parse(keys)?.to_recipients().map_err(io::Error::other)?;
        let encryptor = Encryptor::with_recipients(recipients.iter().map(|it| &**it as &dyn age::Recipient));
        let encryptor = encryptor.map_err(io::Error::other)?;
        let ready = Pipe::default();
        Ok(Encrypting { from, writer: Some(encryptor.wrap_output(ready.clone())?), ready })
    }
}

impl Read for Encrypting<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.ready.0.borrow().is_empty()
            && let Some(mut writer) = self.writer.take()
        {
            if io::copy(&mut (&mut *self.from).take(CHUNK_BYTES), &mut writer)? == 0 {
                writer.finish()?;
            } else {
                self.writer = Some(writer);
            }
        }
        self.ready.0.borrow_mut().read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret;

    use super::super::{Destination, DestinationOptions, open};

    #[test]
    fn files_of_any_length_come_back_only_with_their_key_and_beside_plain_ones() {
        let dir = tempfile::tempdir().unwrap();
        let destination = |key: Option<&str>| {
            let file = key.map(|name| dir.path().join(name));
            if let Some(file) = file.as_ref().filter(|file| !file.exists()) {
                let key = age::pq::Identity::generate().to_string();
                std::fs::write(file, format!("\u{feff}# made on Windows\r\n {} \r\n", key.expose_secret())).unwrap();
            }
            let age_key_file = file.map(|file| file.display().to_string()).unwrap_or_default();
            open(
                dir.path().join("place").to_str().unwrap(),
                &DestinationOptions { age_key_file, ..Default::default() },
                "",
            )
            .unwrap()
        };
        let (plain, own, other) = (destination(None), destination(Some("own")), destination(Some("other")));
        plain.write("a/before", b"plain").unwrap();
        for length in [0, 1, 65_535, 65_536, 65_537, 131_072] {
            own.write(&format!("a/{length}"), &vec![b's'; length]).unwrap();
        }
        for (name, listed) in
            [&other, &plain, &own].map(|destination| destination.list("a/").unwrap().files).into_iter().flatten()
        {
            let (path, length) = (format!("a/{name}"), name.parse().unwrap_or(5));
            assert_eq!(
                (own.read_all(&path).unwrap().len() as u64, plain.length(&path, listed).unwrap()),
                (length, length)
            );
        }
        assert!(
            !std::fs::read(dir.path().join("place/a/65536.age")).unwrap().windows(8).any(|bytes| bytes == b"ssssssss")
        );
        assert!(
            plain
                .read_all("a/1")
                .unwrap_err()
                .to_string()
                .contains("is encrypted: specify the key file with --age-key-file")
        );
        assert!(other.read_all("a/1").unwrap_err().to_string().contains("is encrypted with a different key"));
        let check = |destination: &dyn Destination, paths: &[&str]| {
            destination.check_key(&mut paths.iter().map(|it| it.to_string())).ok()
        };
        assert_eq!(
            [&own, &plain, &other].map(|destination| check(&**destination, &["a/1", "a/before"])),
            [Some(true), None, None]
        );
        assert_eq!([check(&*own, &["a/before"]), check(&*plain, &[])], [Some(false); 2]);
        other.write("b/backups/damaged", b"").unwrap();
        assert_eq!([check(&*own, &["b/backups/damaged", "a/1"]), check(&*plain, &[])], [Some(true), None]);
        let both = |names: [&str; 2]| {
            std::fs::write(
                dir.path().join("both"),
                names.map(|name| std::fs::read(dir.path().join(name)).unwrap()[3..].to_vec()).concat(),
            )
            .unwrap();
            destination(Some("both")).recipients().to_owned()
        };
        assert_eq!(both(["own", "other"]), both(["other", "own"]));
        let running = destination(Some("both"));
        std::fs::copy(dir.path().join("other"), dir.path().join("both")).unwrap();
        std::fs::copy(dir.path().join("other"), dir.path().join("own")).unwrap();
        running.write("c/1", b"").unwrap();
        assert!(
            own.write("c/2", b"")
                .unwrap_err()
                .to_string()
                .contains("no longer contains any of the keys that were loaded at startup")
        );
        own.remove("a/before").and_then(|()| plain.remove("a/1")).unwrap();
        assert_eq!(own.list("a/").unwrap().files.len(), 5);
    }

    #[test]
    fn a_writer_without_a_key_is_refused_while_a_clusters_directory_cannot_be_listed() {
        let dir = tempfile::tempdir().unwrap();
        let plain = open(dir.path().to_str().unwrap(), &DestinationOptions::default(), "").unwrap();
        let of_others = ["lost+found", "db", "2026-12-31"].map(|name| (name, false));
        let of_clusters = ["1f-00000000000000a0-2", "cdf818194e3a8c32", "ranges-17"].map(|name| (name, true));
        for (name, is_refused) in of_others.into_iter().chain(of_clusters) {
            let directory = dir.path().join(name);
            std::fs::create_dir(&directory).unwrap();
            // A link to itself is unreadable even for root.
            std::os::unix::fs::symlink("backups", directory.join("backups")).unwrap();
            assert_eq!(plain.check_key(&mut std::iter::empty()).is_err(), is_refused, "{name}");
            std::fs::remove_dir_all(directory).unwrap();
        }
    }

    #[test]
    fn keys_that_cannot_encrypt_together_are_refused_for_writing_only() {
        let dir = tempfile::tempdir().unwrap();
        let classic = super::Key::generate().0.to_string();
        let post_quantum = age::pq::Identity::generate().to_string();
        let open_with = |keys: &[&str]| {
            let age_key_file = dir.path().join("keys").display().to_string();
            std::fs::write(&age_key_file, keys.join("\n")).unwrap();
            let options = DestinationOptions { age_key_file, ..Default::default() };
            open(dir.path().to_str().unwrap(), &options, "").unwrap()
        };
        let writer = open_with(&[classic.expose_secret()]);
        writer.check_writable().unwrap();
        writer.write("file", b"content").unwrap();
        let mixed = open_with(&[classic.expose_secret(), post_quantum.expose_secret()]);
        assert_eq!(mixed.read_all("file").unwrap(), b"content");
        assert!(mixed.check_writable().unwrap_err().problem.contains("cannot be used together"));
    }

    #[test]
    fn a_backup_that_cannot_be_read_does_not_confirm_the_key() {
        let dir = tempfile::tempdir().unwrap();
        let plain = open(dir.path().to_str().unwrap(), &DestinationOptions::default(), "").unwrap();
        let writer = super::Encrypted::with_key(plain, &super::Key::generate());
        // A directory can be opened, but not read.
        std::fs::create_dir_all(dir.path().join("backups/newest.age")).unwrap();
        let error = writer.check_key(&mut std::iter::once("backups/newest".to_owned())).unwrap_err();
        assert!(error.to_string().starts_with("cannot read"), "{error}");
    }
}
