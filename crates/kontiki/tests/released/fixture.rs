//! Unpacks what `record.py` has recorded of a release, and compares the current build's output with the release's.

use std::fs::File;
use std::path::PathBuf;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::releases_since;
use crate::support::{eventually, run, told};

/// The flags with which a command reads the recorded backups.
pub const FROM_BACKUPS: &str = "--from=backups --age-key-file=backup.key";

/// One store's data directories, backups and recorded queries, in a temporary directory.
pub struct Fixture {
    version: &'static str,
    directory: TempDir,
    queries: Value,
}

impl Fixture {
    /// The fixtures of `etcd` or `sharded` from every release since 0.1.2. A release without them fails the test.
    pub fn all(store: &str) -> impl Iterator<Item = Fixture> {
        Fixture::since("0.1.2", store)
    }

    /// The same for what only this release and later ones have recorded.
    pub fn since(version: &str, store: &str) -> impl Iterator<Item = Fixture> {
        releases_since(version).into_iter().map(move |release| {
            let path = format!("{}/tests/released/{}-{store}.tar.gz", env!("CARGO_MANIFEST_DIR"), release.commit);
            let file = File::open(&path).unwrap_or_else(|error| panic!("{path}: {error}; see RELEASING.md"));
            let directory = tempfile::tempdir().unwrap();
            tar::Archive::new(GzDecoder::new(file)).unpack(directory.path()).unwrap();
            let queries = std::fs::read(directory.path().join("queries.json")).unwrap();
            Fixture { version: release.version, directory, queries: serde_json::from_slice(&queries).unwrap() }
        })
    }

    /// The data directory of the member or store with this index.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("data/{index}"))
    }

    /// An entry of `queries.json`.
    pub fn recorded(&self, name: &str) -> &Value {
        self.queries.get(name).unwrap_or_else(|| panic!("release {} has recorded no {name:?}", self.version))
    }

    /// Runs a command that must succeed, in the fixture's directory.
    pub fn run(&self, line: &str) -> String {
        told(self.directory.path(), &Vec::from_iter(line.split(' ')))
    }

    /// The same, but it returns the standard error.
    pub fn warnings(&self, line: &str) -> String {
        let (status, _, errors) = run(self.directory.path(), &Vec::from_iter(line.split(' ')));
        assert!(status.success(), "{line}: {errors}");
        errors
    }

    /// Repeats a command until it succeeds, because tenants and ranges elect their leaders after their member is ready.
    pub fn retry(&self, line: &str) -> String {
        eventually(|| {
            let (status, output, errors) = run(self.directory.path(), &Vec::from_iter(line.split(' ')));
            if status.success() { Ok(output) } else { Err(format!("{line}: {errors}")) }
        })
    }

    /// Repeats a list of recorded queries. Each must print what the release printed.
    #[track_caller]
    pub fn assert_matches(&self, name: &str, endpoint: &str) {
        let queries = self.recorded(name).as_array().unwrap();
        assert!(!queries.is_empty(), "{name:?} has no queries");
        for query in queries {
            let command = query["command"].as_str().unwrap();
            let output = self.retry(&format!("{command} --endpoints={endpoint} -w json"));
            let output: Value = serde_json::from_str(&output).unwrap();
            let expected = &query["output"];
            assert!(contains(&output, expected), "{command} printed {output}, but {expected} in {}", self.version);
        }
    }
}

/// True if the values are equal, apart from additional fields in the objects of `actual`.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(name, field)| actual.get(name).is_some_and(|found| contains(found, field)))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len() && actual.iter().zip(expected).all(|(found, item)| contains(found, item))
        }
        _ => actual == expected,
    }
}

#[test]
fn output_may_gain_fields_but_nothing_else_may_change() {
    let released = json!({ "kvs": [{ "key": "a" }] });
    assert!(contains(&json!({ "kvs": [{ "key": "a", "new": 1 }], "more": true }), &released));
    for changed in
        [json!({}), json!({ "kvs": [] }), json!({ "kvs": [{ "key": "b" }] }), json!({ "kvs": [{ "key": "a" }, {}] })]
    {
        assert!(!contains(&changed, &released), "{changed}");
    }
}
