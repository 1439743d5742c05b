//! A place in S3-compatible storage. Large files are written and read in parts, so that memory stays limited and a
//! failed request repeats little.

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use ::http::{Method, StatusCode};
use bytes::{Buf, Bytes};
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action};

use super::{Listing, PART, Place, Wrong};

mod address;
mod credentials;
mod http;
mod refusal;

use self::http::{Client, Request, Response};
pub use address::S3Options;

/// The length of a part. It grows after every thousand parts, because a file can have only ten thousand.
const PART_BYTES: u64 = 8 << 20;
/// How long a signature is valid. This also allows for clocks that differ.
const VALID: Duration = Duration::from_secs(15 * 60);
/// The pauses before a request is repeated.
const PAUSES: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];

/// A prefix in a bucket.
#[derive(Debug)]
pub struct S3 {
    bucket: Bucket,
    /// Empty, or with a slash at its end.
    prefix: String,
    client: Client,
    /// What the names of the flags begin with.
    flags: &'static str,
}

impl S3 {
    /// `address` is `BUCKET/PREFIX`.
    pub fn open(address: &str, options: &S3Options, flags: &'static str) -> Result<S3, Wrong> {
        let (bucket, prefix) = address::read(address, options)?;
        let wrong = |flag, problem: &str| Wrong { flag, problem: problem.to_owned() };
        let ca_file = Some(options.ca_file.trim()).filter(|path| !path.is_empty()).map(PathBuf::from);
        let client = Client::new(bucket.base_url().scheme() == "https", ca_file, flags);
        let client = client.map_err(|problem| wrong(Some("s3-ca-file"), &problem))?;
        credentials::find().map_err(|problem| wrong(None, &problem))?;
        Ok(S3 { bucket, prefix, client, flags })
    }

    /// Sends a request, and repeats it after errors that may pass. The credentials are read each time, because they
    /// can be renewed. A status in `allowed` is not an error.
    fn call(
        &self,
        (action, path): (&str, &str),
        allowed: &[StatusCode],
        request: impl Fn(Option<&Credentials>, &str) -> Request,
    ) -> Result<Response, String> {
        let failed = |problem| format!("cannot {action} {}: {problem}", self.show(path));
        let mut pauses = PAUSES.into_iter();
        loop {
            let credentials = credentials::find().map_err(failed)?;
            let request = request(Some(&credentials), &format!("{}{path}", self.prefix));
            // The completion of an upload can report an error after its status 200.
            let may_hide_error = request.method == Method::POST;
            let (problem, may_pass) = match self.client.send(request) {
                Ok(response) if allowed.contains(&response.status) => return Ok(response),
                Ok(response) if response.status.is_success() && !(may_hide_error && refusal::is_error(&response)) => {
                    return Ok(response);
                }
                Ok(response) => (refusal::explain(&response, &credentials, self.flags), refusal::may_pass(&response)),
                Err(problem) => (problem, true),
            };
            match pauses.next().filter(|_| may_pass) {
                Some(pause) => std::thread::sleep(pause),
                None => return Err(failed(problem)),
            }
        }
    }

    fn put(&self, path: &str, body: &Bytes) -> Result<(), String> {
        let request = |keys: Option<&Credentials>, key: &str| {
            Request::new(Method::PUT, self.bucket.put_object(keys, key).sign(VALID)).with(body.clone())
        };
        self.call(("write", path), &[], request).map(drop)
    }

    /// Writes a file of several parts. Meanwhile, the ID of the upload is in a file of its own, so that the parts can be
    /// removed after a crash.
    fn upload(&self, path: &str, first: Bytes, from: &mut dyn Read) -> Result<(), String> {
        let begun = self.call(("write", path), &[], |keys, key| {
            Request::new(Method::POST, self.bucket.create_multipart_upload(keys, key).sign(VALID))
        })?;
        let begun = CreateMultipartUpload::parse_response(&begun.text()).map_err(|_| self.not_s3("write", path))?;
        let (id, note) = (begun.upload_id(), format!("{path}{PART}"));
        let sent = self.put(&note, &Bytes::from(id.to_owned())).and_then(|()| self.send_parts(path, id, first, from));
        if sent.is_ok() || self.abort(path, id).is_ok() {
            let _ = self.delete(&note); // if it stays, it is removed with other unfinished files
        }
        sent
    }

    fn send_parts(&self, path: &str, id: &str, mut part: Bytes, from: &mut dyn Read) -> Result<(), String> {
        let mut tags = Vec::new();
        for number in 1..=u16::MAX {
            let response = self.call(("write", path), &[], |keys, key| {
                Request::new(Method::PUT, self.bucket.upload_part(keys, key, number, id).sign(VALID)).with(part.clone())
            })?;
            tags.push(response.header("etag").ok_or_else(|| self.not_s3("write", path))?.to_owned());
            part = self.next_part(path, from, number)?;
            if part.is_empty() {
                break;
            }
        }
        let complete = |keys: Option<&Credentials>, key: &str| {
            let action = self.bucket.complete_multipart_upload(keys, key, id, tags.iter().map(String::as_str));
            Request::new(Method::POST, action.sign(VALID)).with(action.body().into())
        };
        // The upload is unknown if only the response to an earlier attempt was lost. The verification shows that.
        self.call(("write", path), &[StatusCode::NOT_FOUND], complete).map(drop)
    }

    fn next_part(&self, path: &str, from: &mut dyn Read, sent: u16) -> Result<Bytes, String> {
        let mut part = Vec::new();
        let read = from.take(PART_BYTES * u64::from(1 + sent / 1000)).read_to_end(&mut part);
        read.map(|_| part.into()).map_err(|error| format!("cannot write {}: {error}", self.show(path)))
    }

    fn abort(&self, path: &str, id: &str) -> Result<(), String> {
        let request = |keys: Option<&Credentials>, key: &str| {
            Request::new(Method::DELETE, self.bucket.abort_multipart_upload(keys, key, id).sign(VALID))
        };
        self.call(("abort the upload of", path), &[StatusCode::NOT_FOUND], request).map(drop)
    }

    fn delete(&self, path: &str) -> Result<(), String> {
        let request = |keys: Option<&Credentials>, key: &str| {
            Request::new(Method::DELETE, self.bucket.delete_object(keys, key).sign(VALID))
        };
        self.call(("remove", path), &[StatusCode::NOT_FOUND], request).map(drop)
    }

    fn not_s3(&self, action: &str, path: &str) -> String {
        format!("cannot {action} {}: the response is not one of S3. Check --{}s3-endpoint", self.show(path), self.flags)
    }
}

impl Place for S3 {
    fn list(&self, folder: &str) -> Result<Listing, String> {
        let start = format!("{}{folder}", self.prefix);
        let (mut listing, mut token) = (Listing::default(), None::<String>);
        loop {
            let response = self.call(("list", folder), &[], |keys, key| {
                let mut action = self.bucket.list_objects_v2(keys);
                action.with_prefix(key);
                action.with_delimiter("/");
                token.iter().for_each(|token| action.with_continuation_token(token.clone()));
                Request::new(Method::GET, action.sign(VALID))
            })?;
            let page = ListObjectsV2::parse_response(&response.text()).map_err(|_| self.not_s3("list", folder))?;
            let name = |key: &str| Some(key.strip_prefix(&start)?.trim_end_matches('/').to_owned());
            listing.files.extend(page.contents.iter().filter_map(|file| Some((name(&file.key)?, file.size?))));
            listing.folders.extend(page.common_prefixes.iter().filter_map(|folder| name(&folder.prefix)));
            match page.next_continuation_token {
                None => return Ok(listing),
                next if next == token => return Err(self.not_s3("list", folder)),
                next => token = next,
            }
        }
    }

    fn write(&self, path: &str, from: &mut dyn Read) -> Result<(), String> {
        let first = self.next_part(path, from, 0)?;
        if (first.len() as u64) < PART_BYTES { self.put(path, &first) } else { self.upload(path, first, from) }
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, String> {
        let mut download = Download { s3: self, path: path.to_owned(), part: Bytes::new(), next: Some(0) };
        download.fetch()?;
        Ok(Box::new(download))
    }

    fn remove(&self, path: &str) -> Result<(), String> {
        if let Some(file) = path.strip_suffix(PART) {
            let note = self.call(("read", path), &[StatusCode::NOT_FOUND], |keys, key| {
                Request::new(Method::GET, self.bucket.get_object(keys, key).sign(VALID))
            })?;
            if note.status.is_success() {
                self.abort(file, &note.text())?;
            }
        }
        self.delete(path)
    }

    fn show(&self, path: &str) -> String {
        format!("s3://{}/{}{path}", self.bucket.name(), self.prefix)
    }

    fn local(&self, _: &str) -> Option<PathBuf> {
        None
    }
}

/// A file that is being read.
struct Download<'s> {
    s3: &'s S3,
    path: String,
    part: Bytes,
    /// Where the next part begins. None after the last one.
    next: Option<u64>,
}

impl Download<'_> {
    fn fetch(&mut self) -> Result<(), String> {
        let Some(at) = self.next else { return Ok(()) };
        let response =
            self.s3.call(("read", &self.path), &[StatusCode::RANGE_NOT_SATISFIABLE], |keys, key| Request {
                range: Some((at, at + PART_BYTES - 1)),
                ..Request::new(Method::GET, self.s3.bucket.get_object(keys, key).sign(VALID))
            })?;
        let total = response.header("content-range").and_then(|range| range.rsplit('/').next()?.parse::<u64>().ok());
        let end = at + response.body.len() as u64;
        (self.part, self.next) = match (response.status, total) {
            (StatusCode::RANGE_NOT_SATISFIABLE, _) => (Bytes::new(), None),
            (StatusCode::PARTIAL_CONTENT, Some(total)) if end > at => (response.body, (end < total).then_some(end)),
            (StatusCode::OK, _) if at == 0 => (response.body, None),
            _ => return Err(self.s3.not_s3("read", &self.path)),
        };
        Ok(())
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() {
            self.fetch().map_err(io::Error::other)?;
        }
        let length = self.part.len().min(buffer.len());
        self.part.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
