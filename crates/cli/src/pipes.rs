//! Snapshots and backups that are compressed, or that go through pipes. Their readers need a plain file, because they
//! check all of it before they use any of it.

use std::fs::File;
use std::io::{self, BufReader, Cursor, IsTerminal as _, Read};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use flate2::read::MultiGzDecoder;
use kontiki_world::platform::{self, is_descriptor_path};
use kontiki_world::steady::Steady;

use crate::Failure;
use crate::file_kinds::{STORE_COMMANDS, is_store_dir};
use crate::spool::SpoolFile;

mod zstd;

/// So many bytes show how a file is packed.
const HEAD_BYTES: usize = 512;
/// A file may be compressed again on its way, but not without end.
const LAYERS_MAX: usize = 3;

/// The beginnings of a file of age: binary, and with ASCII armour.
const AGE_HEADERS: [&[u8]; 2] = [b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED FILE-----"];

/// What to do if the bytes cannot be unpacked.
const INCOMPLETE: &str = "The file may be truncated or corrupt: copy it again from its source.";

/// How a file is packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Packing {
    Gzip,
    Zstd,
    /// It has no bytes at all.
    Empty,
    /// It is encrypted with age, as Kontiki's own backups may be.
    Age,
    /// In a way that needs another program: the name of the format, and the command that unpacks it.
    Other(&'static str, &'static str),
}

impl Packing {
    fn of(head: &[u8]) -> Option<Packing> {
        Some(match head {
            [0x1f, 0x8b, ..] => Packing::Gzip,
            _ if zstd::begins_stream(head) => Packing::Zstd,
            [] => Packing::Empty,
            _ if AGE_HEADERS.iter().any(|header| head.starts_with(header)) => Packing::Age,
            _ if head.starts_with(b"-----BEGIN PGP MESSAGE-----") => Packing::Other("GnuPG", "gpg --decrypt"),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Packing::Other("xz", "xz -dc"),
            [b'B', b'Z', b'h', ..] => Packing::Other("bzip2", "bzip2 -dc"),
            [0x04, 0x22, 0x4d, 0x18, ..] => Packing::Other("lz4", "lz4 -dc"),
            [b'P', b'K', 3, 4, ..] => Packing::Other("zip", "unzip -p"),
            _ if is_tar(head) => Packing::Other("tar", "tar -xOf"),
            _ => return None,
        })
    }
}

/// The checksum decides, because the word that marks an archive could also be part of a key.
fn is_tar(head: &[u8]) -> bool {
    head.len() == HEAD_BYTES && {
        let mut header = tar::Header::from_byte_slice(head).clone();
        let given = header.cksum().ok();
        header.set_cksum();
        given.is_some() && given == header.cksum().ok()
    }
}

/// Calls `read` with a plain file that has the content of `path`; `-` is standard input. A pipe or a compressed file is
/// first copied to a temporary file near `near`.
pub fn with_plain_file<T>(
    path: &Path,
    near: &Path,
    read: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let name = if path == Path::new("-") { "standard input".into() } else { path.to_string_lossy() };
    let source = match packed_or_piped(path) {
        Ok(None) => return read(path),
        Ok(Some(source)) => unpack(source),
        Err(error) => Err(error),
    };
    let source = source.map_err(|error| Failure::error(format!("cannot read {name}: {error}")))?;
    let dir = existing_dir(near);
    let copy = SpoolFile::create_in(dir)
        .map_err(|error| Failure::error(format!("cannot create a temporary file in {}: {error}", dir.display())))?;
    io::copy(&mut BufReader::with_capacity(1 << 20, source), &mut Steady(copy.file())).map_err(|error| {
        let advice = if kontiki_world::is_full(&error) {
            format!("Free up space in {}.", near.display())
        } else {
            INCOMPLETE.to_owned()
        };
        Failure::error(format!("cannot unpack {name} to a temporary file: {error}")).advising(Some(advice))
    })?;
    let plain = copy.path();
    read(plain).map_err(|failure| failure.naming(&plain.to_string_lossy(), &name))
}

/// The directory `near`, or the closest one above it that exists. Temporary files go there, because the disk for a result
/// is known to be large and `/tmp` is not.
pub fn existing_dir(near: &Path) -> &Path {
    near.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."))
}

/// Opens a path, unless it is a plain file. If it cannot be opened, its reader says why.
fn packed_or_piped(path: &Path) -> io::Result<Option<Box<dyn Read>>> {
    let is_stdin = ["-", "/dev/stdin"].map(Path::new).contains(&path);
    let opened = if is_stdin { io::stdin().as_fd().try_clone_to_owned().map(File::from) } else { File::open(path) };
    let Ok(file) = opened else { return Ok(None) };
    let kind = file.metadata()?.file_type();
    if kind.is_dir() {
        let advice = if path.join("member").is_dir() {
            "To take a snapshot of this member's data directory, use `kontiki snapshot save --data-dir`"
        } else if is_store_dir(path) {
            STORE_COMMANDS
        } else {
            "Specify a file inside the directory or, if it holds scheduled backups, use `kontiki backup restore \
             --from` or `kontiki tenant restore --from`"
        };
        return Err(io::Error::other(format!("the path is a directory, not a regular file. {advice}")));
    }
    if kind.is_char_device() {
        return Err(io::Error::other(
            "the input is a terminal or another device, not a regular file or a pipe. Specify a file, or use a pipe",
        ));
    }
    // Where `/dev/fd/N` only duplicates a descriptor, a second reader would start after the bytes that are read here.
    let shares_offset = is_descriptor_path(path) && platform::current().reopen_path(&file).is_none();
    let (packing, whole) = peek(Box::new(file))?;
    Ok((is_stdin || shares_offset || !kind.is_file() || packing.is_some()).then_some(whole))
}

/// How the bytes are packed, and all of them.
fn peek(mut source: Box<dyn Read>) -> io::Result<(Option<Packing>, Box<dyn Read>)> {
    let mut head = Vec::new();
    let read = source.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut head);
    read.map_err(|error| io::Error::other(format!("{error}. {INCOMPLETE}")))?;
    Ok((Packing::of(&head), Box::new(Cursor::new(head).chain(source))))
}

fn unpack(mut source: Box<dyn Read>) -> io::Result<Box<dyn Read>> {
    for _ in 0..LAYERS_MAX {
        source = match peek(source)? {
            (None, plain) => return Ok(plain),
            (Some(Packing::Gzip), packed) => Box::new(MultiGzDecoder::new(packed)),
            (Some(Packing::Zstd), packed) => Box::new(zstd::Decoder::new(packed)?),
            (Some(Packing::Empty), _) => {
                return Err(io::Error::other("the file is empty. Check that the command that wrote it succeeded"));
            }
            (Some(Packing::Age), _) => {
                return Err(io::Error::other(
                    "the file is encrypted with age. Pipe `age --decrypt -i KEY_FILE FILE` into this command, and \
                     pass - as the file name. Commands that accept --from can decrypt scheduled backups directly \
                     with --age-key-file",
                ));
            }
            (Some(Packing::Other(format, command)), _) => {
                return Err(io::Error::other(format!(
                    "the file is in {format} format. Unpack it first, or pipe `{command} FILE` into this command \
                     and pass - as the file name"
                )));
            }
        };
    }
    Ok(source)
}

/// True if a path is a pipe, a device or an open file of this process. No other file may be renamed to it.
pub fn is_stream(path: &Path) -> bool {
    let is_open = path == Path::new("/dev/stdout") || is_descriptor_path(path);
    is_open || path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Opens a path for writing if it is a stream; `-` is standard output.
pub fn open_stream(path: &Path) -> io::Result<Option<File>> {
    let file = if ["-", "/dev/stdout"].map(Path::new).contains(&path) {
        File::from(io::stdout().as_fd().try_clone_to_owned()?)
    } else if path.metadata().is_ok_and(|found| found.file_type().is_block_device()) {
        return Err(io::Error::other("the path is a block device. Specify a file"));
    } else if is_stream(path) {
        File::options().append(true).open(path)?
    } else {
        return Ok(None);
    };
    if file.is_terminal() {
        return Err(io::Error::other("the output is a terminal. Specify a file, or use a pipe"));
    }
    Ok(Some(file))
}
