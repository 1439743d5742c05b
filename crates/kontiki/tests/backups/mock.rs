//! As much of S3 as the backups use, in memory, with faults and with the strictest rules of real storages. It does not
//! check signatures: `clients/backups.sh` does that with a real server.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest, Md5};
use percent_encoding::percent_decode_str;

const SPACE: &str = r#"xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;
/// Entries in a page of a list.
const PAGE: usize = 2;

#[derive(Default)]
pub struct Bucket {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The keys of the objects that cannot be read, because they are in an archive tier.
    pub archived: BTreeSet<String>,
    /// The access keys with which requests were signed.
    pub access_keys: BTreeSet<String>,
    /// The parts of unfinished uploads, by key.
    pub uploads: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    /// The second part of an upload gets no response.
    pub stalls: bool,
    /// The connections that wait because of that.
    pub stalled: Vec<TcpStream>,
    /// The next requests that fail with status 503.
    pub busy: usize,
    /// Snapshots are stored with a wrong bit.
    pub flips: bool,
    /// The attribute with the namespace of responses, instead of Amazon's.
    pub space: Option<&'static str>,
    /// How lists say that they go on.
    pub paging: Paging,
    /// The KMS key that its policy requires for every new object.
    pub kms_key: Option<&'static str>,
    /// A gateway gives up on the completion of an upload. The file appears after this many further requests.
    pub completes_after: usize,
    /// That file.
    pub completing: Option<(String, Vec<u8>)>,
    /// The response to every request: status, further headers, and the code of the error.
    pub refusal: Option<(u16, &'static str, &'static str)>,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Paging {
    #[default]
    Token,
    /// The last page has an empty token.
    EmptyToken,
    /// As in the first version of the call.
    Marker,
    /// There is no way to get the next page.
    Broken,
}

pub struct Mock {
    pub endpoint: String,
    bucket: Arc<Mutex<Bucket>>,
}

struct Request {
    method: String,
    key: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

type Response = (u16, String, Vec<u8>);

impl Mock {
    pub fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Mock { endpoint: format!("http://{}", listener.local_addr().unwrap()), bucket: Arc::default() };
        let bucket = mock.bucket.clone();
        std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| serve(stream, &bucket)));
        mock
    }

    pub fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().unwrap()
    }
}

fn serve(mut stream: TcpStream, bucket: &Mutex<Bucket>) {
    let Some(request) = read(&stream) else { return }; // the client was killed
    let mut bucket = bucket.lock().unwrap();
    if bucket.stalls && request.query.get("partNumber").is_some_and(|number| number == "2") {
        return bucket.stalled.push(stream);
    }
    let (status, headers, body) = bucket.respond(request);
    let head = format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n", body.len());
    let _ = stream.write_all(&[head.as_bytes(), &body].concat());
}

fn read(stream: &TcpStream) -> Option<Request> {
    let mut reader = BufReader::new(stream);
    let lines: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let (method, rest) = lines.first()?.split_once(' ')?;
    let (path, query) = rest.split_once(' ')?.0.split_once('?')?;
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let query = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let headers = lines.iter().filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    let query = query.map(|(name, value)| (name.to_owned(), decode(value))).collect();
    Some(Request { method: method.to_owned(), key: decode(path.strip_prefix("/bucket/")?), query, headers, body })
}

fn error(status: u16, headers: &str, code: &str, message: &str) -> Response {
    (status, headers.to_owned(), format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>").into())
}

fn ok(body: String) -> Response {
    (200, "ETag: \"tag\"\r\n".to_owned(), body.into())
}

impl Bucket {
    fn respond(&mut self, Request { method, key, query, headers, body }: Request) -> Response {
        self.access_keys.extend(query["X-Amz-Credential"].split('/').next().map(str::to_owned));
        if method == "GET" && self.archived.contains(&key) {
            return error(403, "", "InvalidObjectState", "archived");
        }
        if let Some((status, headers, code)) = self.refusal {
            return error(status, headers, code, &format!("not for {}", query["X-Amz-Credential"]));
        }
        let key_header = "x-amz-server-side-encryption-aws-kms-key-id";
        let creates = method == "PUT" && !query.contains_key("partNumber") || query.contains_key("uploads");
        let signed_key = headers.get(key_header).filter(|_| query["X-Amz-SignedHeaders"].contains(key_header));
        if signed_key.map(String::as_str) != self.kms_key.filter(|_| creates) {
            return error(403, "", "AccessDenied", "wrong encryption");
        }
        if self.busy > 0 {
            self.busy -= 1;
            return error(503, "", "SlowDown", "later");
        }
        if self.completing.is_some() {
            self.completes_after -= 1;
            self.objects.extend(self.completing.take_if(|_| self.completes_after == 0));
        }
        // As with Object Lock.
        if method == "PUT" && headers.get("content-md5") != Some(&BASE64_STANDARD.encode(Md5::digest(&body))) {
            return error(400, "", "InvalidRequest", "no checksum");
        }
        let space = self.space.unwrap_or(SPACE);
        match (method.as_str(), query.contains_key("uploadId")) {
            ("GET", _) if query.contains_key("list-type") => return self.list(&query),
            ("GET", _) => return self.get(&key, headers.get("range")),
            ("PUT", false) => self.store(key, body),
            ("DELETE", false) => drop(self.objects.remove(&key)),
            ("POST", false) => {
                self.uploads.insert(key.clone(), BTreeMap::new());
                let name = "InitiateMultipartUploadResult";
                return ok(format!("<{name} {space}><UploadId>{key}</UploadId></{name}>"));
            }
            (_, true) if !self.uploads.contains_key(&query["uploadId"]) => return error(404, "", "NoSuchUpload", ""),
            ("PUT", true) => {
                drop(self.uploads.get_mut(&key).unwrap().insert(query["partNumber"].parse().unwrap(), body))
            }
            ("POST", true) => {
                let parts: Vec<_> = self.uploads.remove(&key).unwrap().into_values().collect();
                // As with R2.
                if parts.iter().rev().skip(1).any(|part| part.len() != parts[0].len()) {
                    return error(400, "", "InvalidPart", "the parts differ in length");
                }
                if self.completes_after > 0 {
                    self.completing = Some((key, parts.concat()));
                    return (524, String::new(), Vec::new());
                }
                self.store(key, parts.concat());
            }
            ("DELETE", true) => drop(self.uploads.remove(&key)),
            _ => return error(405, "", "MethodNotAllowed", ""),
        }
        ok(String::new())
    }

    fn store(&mut self, key: String, mut body: Vec<u8>) {
        if self.flips && key.ends_with(".db") {
            body[200] ^= 1;
        }
        self.objects.insert(key, body);
    }

    fn get(&self, key: &str, range: Option<&String>) -> Response {
        let Some(object) = self.objects.get(key) else { return error(404, "", "NoSuchKey", "") };
        let Some(range) = range else { return (200, String::new(), object.clone()) };
        let (first, last) = range.strip_prefix("bytes=").unwrap().split_once('-').unwrap();
        let (first, last) = (first.parse().unwrap(), last.parse::<usize>().unwrap().min(object.len() - 1));
        (206, format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len()), object[first..=last].to_vec())
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Response {
        let prefix = &query["prefix"];
        let entry = |(key, object): (&String, &Vec<u8>)| {
            Some(match key.strip_prefix(prefix)?.split_once('/') {
                Some((name, _)) => (
                    format!("{prefix}{name}/"),
                    format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>"),
                ),
                None => (key.clone(), format!("<Contents><Key>{key}</Key><Size>{}</Size></Contents>", object.len())),
            })
        };
        let mut entries: BTreeMap<String, String> = self.objects.iter().filter_map(entry).collect();
        entries.retain(|name, _| query.get("continuation-token").is_none_or(|first| name >= first));
        let marker = query.get("marker").filter(|_| self.paging == Paging::Marker);
        entries.retain(|name, _| marker.is_none_or(|last| name > last));
        let next = entries.keys().nth(PAGE);
        let mut end = format!("<IsTruncated>{}</IsTruncated>", next.is_some());
        match (self.paging, next) {
            (Paging::Token | Paging::EmptyToken, Some(name)) => {
                end += &format!("<NextContinuationToken>{name}</NextContinuationToken>")
            }
            (Paging::EmptyToken, None) => end += "<NextContinuationToken/>",
            _ => {}
        }
        let page: String = entries.into_values().take(PAGE).collect();
        ok(format!("<ListBucketResult {}>{page}{end}</ListBucketResult>", self.space.unwrap_or(SPACE)))
    }
}
