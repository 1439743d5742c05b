//! Rust values as bytes: a marker, a version, and the value in the format of the crate `postcard`.

pub mod shape;

use std::borrow::Cow;
use std::cell::RefCell;
use std::io::Read;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batch::Failure;
use crate::machine::Snapshot;
use crate::schema::{Schema, trace};

/// The first bytes of an encoded value. No text in UTF-8 begins like this.
pub const MARKER: [u8; 2] = [0xff, b'T'];
/// The first bytes of a snapshot that begins with the length and the bytes of its schema. An encoded value follows.
const DESCRIBED: [u8; 2] = [0xff, b'S'];
/// Room for a typical command or result, so that its buffer does not have to grow.
const TYPICAL_BYTES: usize = 64;

/// The deepest nesting of a command, which may come from a client. States and results are not limited.
pub const COMMAND_DEPTH_MAX: u32 = 512;
pub const ANY_DEPTH: u32 = u32::MAX;

/// A value that postcard cannot represent.
#[derive(Debug, thiserror::Error)]
#[error(
    "the value does not survive a serialization round trip: {0}. Avoid serde's `flatten`, `tag`, `untagged` and \
     `skip_serializing_if` attributes, skipped variants, and self-describing types such as `serde_json::Value`"
)]
pub struct RoundTrip(#[source] pub Failure);

/// An encoded command or snapshot, with the version of its format.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Versioned<'a> {
    version: u16,
    bytes: Cow<'a, [u8]>,
    origin: Origin,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Origin {
    Plain,
    /// A snapshot with the schema of the type that was encoded.
    Described(Vec<u8>),
    /// There is no value; see [`Versioned::probe`].
    Probe,
}

thread_local! {
    /// The type as which a probe was decoded.
    static PROBED: RefCell<Option<Schema>> = const { RefCell::new(None) };
}

impl<'a> Versioned<'a> {
    #[inline]
    pub(crate) fn parse(bytes: &'a [u8]) -> Versioned<'a> {
        match bytes.strip_prefix(&MARKER).and_then(<[u8]>::split_first_chunk) {
            Some((version, rest)) => {
                Versioned { version: u16::from_le_bytes(*version), bytes: rest.into(), origin: Origin::Plain }
            }
            None => Versioned { version: 0, bytes: bytes.into(), origin: Origin::Plain },
        }
    }

    /// Gives `convert` an empty command of this version. Also returns the type that it has tried to decode, if any.
    pub(crate) fn probe<R>(version: u16, convert: impl FnOnce(&Versioned<'_>) -> R) -> (R, Option<Schema>) {
        let result = convert(&Versioned { version, bytes: Cow::Borrowed(&[]), origin: Origin::Probe });
        (result, PROBED.take())
    }

    /// Reads a snapshot of any version that [`Snapshot::encode_version`] has written.
    ///
    /// # Errors
    /// If the snapshot cannot be read.
    pub fn read(snapshot: &mut dyn Read) -> Result<Versioned<'a>, Failure> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let (origin, value) = match bytes.strip_prefix(&DESCRIBED).and_then(split_schema) {
            Some((schema, value)) => (Origin::Described(schema.to_vec()), value),
            None => (Origin::Plain, &bytes[..]),
        };
        let parsed = Versioned::parse(value);
        let version = parsed.version;
        let header = bytes.len() - parsed.bytes.len();
        bytes.drain(..header);
        Ok(Versioned { version, bytes: bytes.into(), origin })
    }

    /// The version with which the value was written, or 0 for plain bytes from the byte-level API.
    #[must_use]
    pub fn version(&self) -> u16 {
        self.version
    }

    /// The bytes after the version.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        if self.origin == Origin::Probe {
            PROBED.with_borrow_mut(|probed| _ = probed.get_or_insert_with(Schema::opaque));
        }
        &self.bytes
    }

    /// Decodes the value as the type that belongs to its version.
    ///
    /// # Errors
    /// If the bytes do not match that type, or a snapshot was written from a type that differs incompatibly.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        match &self.origin {
            Origin::Plain => {}
            Origin::Described(written) => check_state(self.version, written, &trace::trace::<T>())?,
            Origin::Probe => {
                PROBED.set(Some(trace::trace::<T>()));
                return Err(
                    "decoding was stopped on purpose: the node is only probing which versions the application supports"
                        .into(),
                );
            }
        }
        whole(&self.bytes)
    }
}

/// Splits the schema from the value. Bytes of the byte-level API that happen to begin like a schema lack the value's marker.
fn split_schema(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize).filter(|(_, value)| value.starts_with(&MARKER))
}

fn check_state(version: u16, written: &[u8], own: &Schema) -> Result<(), Failure> {
    let Some(conflict) = own.compare(&postcard::from_bytes(written).map_err(undecodable)?, "State").conflict else {
        return Ok(());
    };
    Err(format!(
        "the state type for snapshot version {version} has changed: {conflict}. Undo the change, or keep the old type \
         and write the new type with Snapshot::encode_version"
    )
    .into())
}

/// Postcard displays its errors as single words, such as "Pop". Their debug form also has the cause.
fn undecodable(error: impl std::fmt::Debug) -> Failure {
    format!("the bytes do not match the type: {error:?}").into()
}

/// Bytes that are left over belong to a field that this program does not know.
pub fn whole<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    match postcard::take_from_bytes(bytes).map_err(undecodable)? {
        (value, []) => Ok(value),
        (_, rest) => Err(format!("unexpected trailing bytes: {}", rest.len()).into()),
    }
}

/// An encoded value that may not decode as itself. That must show before the bytes are the only copy.
pub struct Unverified {
    bytes: Vec<u8>,
    fingerprint: u64,
}

/// Encodes a value after a marker and a version.
pub fn encode(marker: [u8; 2], version: u16, value: &impl Serialize, depth_max: u32) -> Result<Unverified, Failure> {
    let fingerprint = shape::fingerprint(value, depth_max)?;
    let mut bytes = Vec::with_capacity(TYPICAL_BYTES);
    bytes.extend(marker);
    bytes.extend(version.to_le_bytes());
    postcard::to_extend(value, &mut bytes)?;
    Ok(Unverified { bytes, fingerprint })
}

impl Unverified {
    pub fn verify<T: Serialize + DeserializeOwned>(self) -> Result<Vec<u8>, Failure> {
        let decoded: T = whole(&self.bytes[MARKER.len() + size_of::<u16>()..])?;
        if shape::fingerprint(&decoded, ANY_DEPTH)? != self.fingerprint {
            return Err("it decodes as a different value".into());
        }
        Ok(self.bytes)
    }
}

impl Snapshot {
    /// Encodes a state as version 1. Restore it with [`Snapshot::decode`].
    ///
    /// The state is encoded in memory, and decoded once on another thread to verify it. For a state that does not fit
    /// into memory three times, use [`Snapshot::write_later`].
    ///
    /// # Errors
    /// If the state's type uses a serde feature that needs field names, such as `flatten`. A type that can be
    /// encoded but not decoded, such as `serde_json::Value`, fails when the snapshot is written. Either way, the log keeps
    /// all commands. Call [`Group::checkpoint`](crate::typed::Group::checkpoint) in your tests to find such types.
    pub fn encode<T: Serialize + DeserializeOwned + 'static>(state: &T) -> Result<Snapshot, Failure> {
        Snapshot::encode_version(1, state)
    }

    /// Like [`Snapshot::encode`], for a state whose type has changed. Restore it with [`Versioned::read`].
    ///
    /// # Errors
    /// Same as `encode`.
    pub fn encode_version<T: Serialize + DeserializeOwned + 'static>(
        version: u16,
        state: &T,
    ) -> Result<Snapshot, Failure> {
        let encoded = encode(MARKER, version, state, ANY_DEPTH).map_err(RoundTrip)?;
        let mut snapshot = Snapshot::write_later(move |out| {
            let bytes = encoded.verify::<T>().map_err(RoundTrip)?;
            Ok(out.write_all(&bytes)?)
        });
        snapshot.schema = Some(trace::encoded::<T>);
        Ok(snapshot)
    }

    /// The same snapshot after its schema, if it has one. Releases without feature levels cannot read the result.
    pub(crate) fn described(self) -> Snapshot {
        let Some(schema) = self.schema.map(|schema| schema()) else { return self };
        let length = u32::try_from(schema.len()).expect("a schema has a limited number of nodes");
        self.after([&DESCRIBED[..], &length.to_le_bytes(), &schema].concat())
    }

    /// Decodes a state that [`Snapshot::encode`] has written.
    ///
    /// # Errors
    /// If the snapshot has another version or type.
    pub fn decode<T: DeserializeOwned>(snapshot: &mut dyn Read) -> Result<T, Failure> {
        let encoded = Versioned::read(snapshot)?;
        match encoded.version {
            1 => encoded.decode(),
            version => {
                Err(format!("the snapshot has version {version}, but Snapshot::decode reads only version 1").into())
            }
        }
    }
}
