//! Decodes strings that HTTP/2 clients compressed with the Huffman code for headers (RFC 7541, appendix B).
//!
//! The code is canonical: codes of equal length are consecutive numbers in the order of their symbols. So the table
//! only lists the symbols for each length. Symbols with codes of more than 15 bits are missing: control characters, the
//! backslash, and everything outside ASCII.

/// Length of the shortest code.
const BITS_MIN: u32 = 5;
/// The symbols with codes of 5 bits, 6 bits and so on.
const SYMBOLS: [&[u8]; 11] = [
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
    b"^}",
    b"<`{",
];

/// Returns none if the input is malformed, or has a symbol that the table lacks.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(bytes.len() * 8 / BITS_MIN as usize);
    let mut bits = bytes.iter().flat_map(|byte| (0..8).rev().map(move |place| usize::from(byte >> place & 1)));
    while let Some(symbol) = next(&mut bits)? {
        text.push(symbol);
    }
    Some(text)
}

/// The next symbol, or `Some(None)` at the end, which is padded with ones.
fn next(bits: &mut impl Iterator<Item = usize>) -> Option<Option<u8>> {
    let (mut code, mut first) = (0, 0);
    for length in 1..BITS_MIN + SYMBOLS.len() as u32 {
        let Some(bit) = bits.next() else {
            return (length <= 8 && code == (1 << (length - 1)) - 1).then_some(None);
        };
        code = code << 1 | bit;
        first <<= 1;
        if length >= BITS_MIN {
            let symbols = SYMBOLS[(length - BITS_MIN) as usize];
            if let Some(symbol) = symbols.get(code - first) {
                return Some(Some(*symbol));
            }
            first += symbols.len();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_of_the_rfc() {
        let examples: [(&[u8], &[u8]); 3] = [
            (&[0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff], b"www.example.com"),
            (&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf], b"no-cache"),
            (&[0x25, 0xa8, 0x49, 0xe9, 0x5b, 0xb8, 0xe8, 0xb4, 0xbf], b"custom-value"),
        ];
        for (compressed, text) in examples {
            assert_eq!(decode(compressed).as_deref(), Some(text));
        }
        assert_eq!(decode(&[]).as_deref(), Some(&b""[..]));
    }

    #[test]
    fn rare_symbols_and_wrong_ends_are_no_text() {
        // `#` has 12 bits, and four bits of padding follow.
        assert_eq!(decode(&[0xff, 0xaf]).as_deref(), Some(&b"#"[..]));
        assert_eq!(decode(&[0xff, 0xa0]), None, "filled up with zeros");
        assert_eq!(decode(&[0xff]), None, "a whole byte of ones is too many");
        assert_eq!(decode(&[0xff, 0xff, 0xff, 0xff]), None);
    }
}
