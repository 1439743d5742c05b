//! Reads the address of a bucket, and the settings that make a URL of it.

use rusty_s3::{Bucket, UrlStyle};

use super::environment::variable;
use crate::destination::error::InvalidSetting;

/// How to reach a destination. An empty text means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DestinationOptions {
    /// Its URL.
    pub endpoint: String,
    /// Its region.
    pub region: String,
    /// `auto`, `path` or `host`.
    pub style: String,
    /// A file with the authorities that its certificate may come from.
    pub ca_file: String,
    /// A file with the keys of `age` with which the files are encrypted.
    pub age_key_file: String,
}

/// The bucket of `BUCKET/PREFIX`, and the prefix, which is empty or ends with a slash.
pub fn read(address: &str, options: &DestinationOptions) -> Result<(Bucket, String), InvalidSetting> {
    let wrong = |flag, problem: &str| InvalidSetting { flag, problem: problem.to_owned() };
    let (name, prefix) = address.split_once('/').unwrap_or((address, ""));
    let is_name = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !is_name(name) {
        return Err(wrong(None, "must have the form s3://BUCKET/PREFIX, without credentials or a port"));
    }
    let steps: Vec<&str> = prefix.split('/').filter(|step| !step.is_empty()).collect();
    if steps.iter().any(|step| [".", ".."].contains(step)) {
        return Err(wrong(None, "must not contain . or .. in the prefix"));
    }
    let given = |flag: &str, variables: [&str; 2]| {
        Some(flag.trim().to_owned())
            .filter(|text| !text.is_empty())
            .or_else(|| variables.into_iter().find_map(variable))
    };
    let region = given(&options.region, ["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or("us-east-1".to_owned());
    if !is_name(&region) {
        return Err(wrong(Some("s3-region"), &format!("{region:?} is not a valid region name, such as eu-central-1")));
    }
    let endpoint = given(&options.endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
    let style = match options.style.trim().to_lowercase().as_str() {
        "" | "auto" if endpoint.is_none() && !name.contains('.') => UrlStyle::VirtualHost,
        "" | "auto" | "path" => UrlStyle::Path,
        "host" => UrlStyle::VirtualHost,
        _ => return Err(wrong(Some("s3-style"), "must be auto, path or host")),
    };
    let endpoint = endpoint.unwrap_or_else(|| amazon_endpoint("s3", &region));
    let url =
        format!("{}/", endpoint.trim_end_matches('/')).parse().ok().filter(|_| !endpoint.contains(['@', '?', '#']));
    let bucket = url.and_then(|url| Bucket::new(url, style, name.to_owned(), region).ok()).ok_or_else(|| {
        let problem = "must be a URL such as https://storage.example.org:9000, without credentials. With the \"host\" \
            addressing style, the URL must contain a host name";
        wrong(Some("s3-endpoint"), problem)
    })?;
    Ok((bucket, steps.iter().map(|step| format!("{step}/")).collect()))
}

/// The URL of one of Amazon's services in a region.
pub fn amazon_endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

/// True if the storage is Amazon S3, and not another one with the same API.
pub fn is_amazon(options: &DestinationOptions) -> bool {
    let endpoint = Some(options.endpoint.trim().to_owned()).filter(|text| !text.is_empty());
    let endpoint = endpoint.or_else(|| variable("AWS_ENDPOINT_URL_S3")).or_else(|| variable("AWS_ENDPOINT_URL"));
    let Some(endpoint) = endpoint else { return true };
    let host = endpoint.parse::<http::Uri>().ok().and_then(|uri| uri.host().map(str::to_lowercase));
    host.is_some_and(|host| host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_style_decides_where_the_name_of_the_bucket_is() {
        let url = |style: &str| {
            let (endpoint, region) = ("https://localhost:9000".to_owned(), "here".to_owned());
            let options =
                DestinationOptions { endpoint, region, style: style.to_owned(), ..DestinationOptions::default() };
            let (bucket, prefix) = read("shop//a/b/", &options).unwrap();
            bucket.object_url(&prefix).to_string()
        };
        assert_eq!(url("auto"), "https://localhost:9000/shop/a/b/");
        assert_eq!(url("Host"), "https://shop.localhost:9000/a/b/");
    }
}
