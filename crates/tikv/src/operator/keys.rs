//! Keys as people read and type them.

use std::fmt::Write as _;

use bytes::Bytes;
use kontiki_shards::{KEY_BYTES_MAX, Keyspace, Space, Span};
use kontiki_txn::key;

/// In API version 2, a key begins with one of these letters and three bytes for the number of its keyspace.
const RAW: u8 = b'r';
const TRANSACTIONAL: u8 = b'x';

/// How a kind of client turns its keys into those of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Form {
    prefix: Vec<u8>,
    space: Space,
}

impl Form {
    /// Raw keys of API version 1.
    #[must_use]
    pub fn plain() -> Form {
        Form { prefix: Vec::new(), space: Space::Plain }
    }

    /// Transactions of API version 1, or keys that have their prefix already.
    #[must_use]
    pub fn encoded() -> Form {
        Form { prefix: Vec::new(), space: Space::Encoded }
    }

    /// Raw or transactional keys of API version 2.
    ///
    /// # Errors
    /// If there is no keyspace with this name.
    pub fn of_keyspace(keyspaces: &[Keyspace], name: &str, transactional: bool) -> Result<Form, String> {
        let keyspace = keyspaces.iter().find(|keyspace| keyspace.name == name).ok_or_else(|| {
            format!(
                "there is no keyspace {}, or you do not have permission to use it: see `kontiki ranges keyspace list`",
                quote(name.as_bytes())
            )
        })?;
        let mut prefix = keyspace.id.to_be_bytes().to_vec();
        prefix[0] = if transactional { TRANSACTIONAL } else { RAW };
        Ok(Form { prefix, space: Space::Encoded })
    }

    /// Where raw keys of this form are.
    #[must_use]
    pub fn space(&self) -> Space {
        self.space
    }

    /// The key as a client sends it.
    ///
    /// # Errors
    /// If it is empty or too long.
    pub fn key(&self, typed: &[u8]) -> Result<Bytes, String> {
        match self.prefix.len() + typed.len() {
            0 => Err("the key is empty".to_owned()),
            1..=KEY_BYTES_MAX => Ok([&self.prefix, typed].concat().into()),
            bytes => Err(format!("the key is {bytes} bytes, which exceeds the limit of {KEY_BYTES_MAX} bytes")),
        }
    }

    /// The key as it is compared with the bounds of ranges.
    ///
    /// # Errors
    /// If it is empty or too long.
    pub fn bound(&self, typed: &[u8]) -> Result<Bytes, String> {
        let key = self.key(typed)?;
        Ok(match self.space {
            Space::Plain => key,
            Space::Encoded => key::encode(&key).into(),
        })
    }

    /// The span as a client sends it. Without an end, it goes to the end of the keyspace.
    #[must_use]
    pub fn span(&self, start: &[u8], end: &[u8]) -> Span {
        let end = if end.is_empty() { after_prefix(&self.prefix) } else { [&self.prefix, end].concat() };
        Span::new([&self.prefix, start].concat(), end)
    }

    /// The key without the prefix of its keyspace.
    #[must_use]
    pub fn typed<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        key.strip_prefix(&self.prefix[..]).unwrap_or(key)
    }
}

/// The first key after all that have this prefix. Empty if there is none.
#[must_use]
pub fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let Some(last) = prefix.iter().rposition(|byte| *byte != u8::MAX) else { return Vec::new() };
    [&prefix[..last], &[prefix[last] + 1]].concat()
}

/// The client's key in a bound, if the bound is encoded.
#[must_use]
pub fn decoded(bound: &[u8]) -> Option<Vec<u8>> {
    key::decode(bound).and_then(|(key, rest)| rest.is_empty().then_some(key))
}

/// A bound of a range for people: like [`name`] if it is encoded, otherwise `[plain] "key"`. An empty one is `nothing`.
#[must_use]
pub fn bound_name(bound: &[u8], keyspaces: &[Keyspace], nothing: &str) -> String {
    match decoded(bound) {
        Some(key) => name(&key, keyspaces),
        None if bound.is_empty() => nothing.to_owned(),
        None => format!("[plain] {}", quote(bound)),
    }
}

/// A client's key for people: `"key"`, or with the prefix of a keyspace `[DEFAULT raw] "key"` or `[DEFAULT txn] "key"`.
#[must_use]
pub fn name(key: &[u8], keyspaces: &[Keyspace]) -> String {
    if let [mode @ (RAW | TRANSACTIONAL), high, middle, low, rest @ ..] = key
        && let Ok(place) = keyspaces.binary_search_by_key(&u32::from_be_bytes([0, *high, *middle, *low]), |k| k.id)
    {
        let mode = if *mode == RAW { "raw" } else { "txn" };
        return format!("[{} {mode}] {}", escape(keyspaces[place].name.as_bytes()), quote(rest));
    }
    quote(key)
}

/// Like [`escape`], in quotes.
#[must_use]
pub fn quote(bytes: &[u8]) -> String {
    format!("\"{}\"", escape(bytes).replace('"', "\\\""))
}

/// Bytes as one line that is safe on a terminal. A backslash is doubled, and what cannot be seen is written as `\x00`.
#[must_use]
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let by_number = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            let _ = write!(text, "\\x{byte:02x}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                ' '..='~' => text.push(character),
                _ if !character.is_whitespace() && character.escape_debug().len() == 1 => text.push(character),
                _ => by_number(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        by_number(&mut text, chunk.invalid());
    }
    text
}

/// Two hexadecimal digits for each byte.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

/// Reads what [`hex`] writes, also in capitals.
///
/// # Errors
/// If the text is not made of pairs of hexadecimal digits.
pub fn from_hex(text: &[u8]) -> Result<Vec<u8>, String> {
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    let (pairs, rest) = text.as_chunks::<2>();
    let bytes: Option<Vec<u8>> = pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect();
    bytes
        .filter(|_| rest.is_empty())
        .ok_or_else(|| format!("{} is not hexadecimal: use two digits per byte, for example 6b00ff", quote(text)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn keyspaces() -> Vec<Keyspace> {
        [(0, "DEFAULT"), (0x1ff, "shop")].map(|(id, name)| Keyspace { id, name: name.to_owned() }).to_vec()
    }

    #[test]
    fn a_bound_is_shown_as_it_was_typed() {
        let shown = |form: Form| bound_name(&form.bound(b"a long key").unwrap(), &keyspaces(), "");
        assert_eq!(shown(Form::encoded()), r#""a long key""#);
        assert_eq!(shown(Form::plain()), r#"[plain] "a long key""#);
        assert_eq!(shown(Form::of_keyspace(&keyspaces(), "DEFAULT", false).unwrap()), r#"[DEFAULT raw] "a long key""#);
        assert_eq!(shown(Form::of_keyspace(&keyspaces(), "shop", true).unwrap()), r#"[shop txn] "a long key""#);
        assert_eq!(name(b"xylophone", &keyspaces()), r#""xylophone""#, "no keyspace has this number");
        assert_eq!(bound_name(b"", &[], "(end)"), "(end)");
    }

    #[test]
    fn nothing_in_a_key_reaches_the_terminal() {
        assert_eq!(quote(b"\x1b[2J\n\"\\\xff"), r#""\x1b[2J\x0a\"\\\xff""#);
        assert_eq!(escape("é鍵\u{202e}\u{9b}".as_bytes()), r"é鍵\xe2\x80\xae\xc2\x9b");
    }

    #[test]
    fn a_span_stays_in_its_keyspace() {
        let shop = Form::of_keyspace(&keyspaces(), "shop", false).unwrap();
        assert_eq!(shop.span(b"", b""), Span::new(&b"r\0\x01\xff"[..], &b"r\0\x02"[..]));
        assert_eq!(Form::plain().span(b"", b""), Span::default());
        assert_eq!(after_prefix(b"\xff\xff"), b"");
    }

    #[test]
    fn wrong_keys_are_refused() {
        assert_eq!(from_hex(b"6B00ff").map(|bytes| hex(&bytes)).unwrap(), "6b00ff");
        for wrong in ["6", "6g", "+1", "é"] {
            assert!(from_hex(wrong.as_bytes()).is_err(), "{wrong}");
        }
        assert!(Form::plain().key(b"").is_err() && Form::plain().key(&[0; KEY_BYTES_MAX + 1]).is_err());
        assert!(Form::of_keyspace(&keyspaces(), "none", false).unwrap_err().contains("no keyspace \"none\""));
    }
}
