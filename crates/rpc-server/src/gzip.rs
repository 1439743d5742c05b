//! gzip for gRPC messages and for HTTP responses.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use http::{HeaderMap, header};

/// Compresses fast rather than well: processor time costs more than network traffic.
pub fn pack(bytes: &[u8], out: Vec<u8>) -> Vec<u8> {
    pack_with(bytes, out, Compression::fast())
}

/// Compresses as well as possible, for what is sent many times.
pub fn pack_well(bytes: &[u8]) -> Vec<u8> {
    pack_with(bytes, Vec::new(), Compression::best())
}

fn pack_with(bytes: &[u8], mut out: Vec<u8>, level: Compression) -> Vec<u8> {
    out.reserve(bytes.len() / 4);
    let mut encoder = GzEncoder::new(out, level);
    encoder.write_all(bytes).expect("memory takes all that is written");
    encoder.finish().expect("memory takes all that is written")
}

/// Decompresses up to `bytes_max` bytes. Returns none if there are more, and never allocates more, whatever a small
/// message claims to contain.
pub fn unpack(bytes: &[u8], bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    let mut reader = MultiGzDecoder::new(bytes).take((bytes_max as u64).saturating_add(1));
    reader.read_to_end(&mut out)?;
    Ok((out.len() <= bytes_max).then_some(out))
}

/// True if an HTTP client accepts responses in gzip.
pub fn is_accepted(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let (name, quality) = coding.split_once(';').unwrap_or((coding, ""));
        let refused = quality.trim().strip_prefix("q=").is_some_and(|q| q.parse() == Ok(0.0));
        name.trim().eq_ignore_ascii_case("gzip") && !refused
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use http::HeaderValue;

    #[test]
    fn what_is_packed_comes_out_again_up_to_the_bound() {
        let text = b"etcd and kontiki ".repeat(1000);
        let packed = pack(&text, Vec::new());
        assert!(packed.len() < text.len() / 10);
        assert_eq!(unpack(&packed, text.len()).unwrap().unwrap(), text);
        assert_eq!(unpack(&packed, text.len() - 1).unwrap(), None);
        // Go's reader also continues with a second stream after the first one.
        assert_eq!(unpack(&[&packed[..], &packed].concat(), 1 << 20).unwrap().unwrap().len(), 2 * text.len());
        assert!(unpack(b"no gzip", 100).is_err());
        assert!(unpack(&packed[..packed.len() / 2], 1 << 20).is_err());
    }

    #[test]
    fn a_client_says_whether_it_takes_gzip() {
        let accepted = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(value));
            is_accepted(&headers)
        };
        assert!(accepted("gzip") && accepted("deflate, gzip;q=1.0, *;q=0.5") && accepted("GZIP"));
        assert!(!accepted("identity") && !accepted("gzip;q=0") && !is_accepted(&HeaderMap::new()));
    }
}
