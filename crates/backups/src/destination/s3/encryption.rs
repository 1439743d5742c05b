//! The headers that ask for server-side encryption, without which the policies of many buckets refuse an upload.

use http::{HeaderMap, HeaderValue};
use rusty_s3::S3Action;

use super::environment::variable;

const ALGORITHM: &str = "KONTIKI_S3_SSE";
const KEY_ID: &str = "KONTIKI_S3_SSE_KMS_KEY_ID";

#[derive(Debug, Default)]
pub struct ServerSideEncryption(Vec<(&'static str, String)>);

impl ServerSideEncryption {
    pub fn from_environment() -> Result<ServerSideEncryption, String> {
        let key_id = variable(KEY_ID);
        let algorithm = variable(ALGORITHM).or_else(|| key_id.as_ref().map(|_| "aws:kms".to_owned()));
        let Some(algorithm) = algorithm else { return Ok(ServerSideEncryption::default()) };
        match (algorithm.as_str(), &key_id) {
            ("AES256", Some(_)) => return Err(format!("{KEY_ID} requires {ALGORITHM}=aws:kms")),
            ("AES256" | "aws:kms" | "aws:kms:dsse", _) => {}
            _ => return Err(format!("{ALGORITHM} must be AES256, aws:kms or aws:kms:dsse")),
        }
        if key_id.as_ref().is_some_and(|id| !id.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(format!("{KEY_ID} must be the ID, the alias or the ARN of a key"));
        }
        let mut headers = vec![("x-amz-server-side-encryption", algorithm)];
        headers.extend(key_id.map(|id| ("x-amz-server-side-encryption-aws-kms-key-id", id)));
        Ok(ServerSideEncryption(headers))
    }

    /// Includes the headers in the signature of an action that creates an object, and returns them for its request. The parts
    /// of an upload must not have them.
    pub fn add_to<'a>(&self, action: &mut impl S3Action<'a>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.0 {
            action.headers_mut().insert(*name, value.clone());
            headers.insert(*name, HeaderValue::from_str(value).expect("the values are visible ASCII"));
        }
        headers
    }
}
