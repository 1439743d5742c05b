//! The archive for a bug report. Its files are composed from facts, and of their texts it takes only what is
//! [`harmless`]. No file of the data directory, no certificate and no key is opened for it.

mod harmless;
mod log;

use std::fmt::Write as _;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use self::harmless::{Harmless, is_id};
use super::args::Options;
use super::checks::{self, Audience};
use super::look::{Cluster, Seen};
use crate::health::judge::judge;
use kontiki_cli::doctor::machine::Directory;
use kontiki_cli::doctor::report;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_client::variables::environment;
use kontiki_etcd_member::version;
use kontiki_world::platform;

/// The beginnings of the names of metrics that are kept.
const METRICS: [&str; 6] = ["etcd_", "kontiki_", "grpc_", "process_", "os_", "go_"];
/// The labels that they may have.
const LABELS: [&str; 24] = [
    "outcome",
    "server_go_version",
    "le",
    "quantile",
    "type",
    "Type",
    "name",
    "stage",
    "status",
    "reason",
    "success",
    "API",
    "To",
    "From",
    "Local",
    "Remote",
    "grpc_code",
    "grpc_method",
    "grpc_service",
    "grpc_type",
    "server_id",
    "server_version",
    "cluster_version",
    "client_api_version",
];

/// An archive that is about to be written.
pub struct Bundle {
    path: PathBuf,
    log: Option<File>,
}

impl Bundle {
    /// Finds mistakes in the paths before the examination begins.
    pub fn prepare(path: &Path, log: Option<&Path>) -> Result<Bundle, String> {
        if path.symlink_metadata().is_ok() {
            return Err(format!(
                "--bundle {}: the file already exists. Remove it or choose another name",
                path.display()
            ));
        }
        tempfile::tempfile_in(directory(path)).map_err(|error| cannot_write(path, &error))?;
        let open = |log: &Path| {
            let opened = if log.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { File::open(log) };
            opened.map_err(|error| format!("--log-file {} cannot be read: {error}", log.display()))
        };
        Ok(Bundle { path: path.to_owned(), log: log.map(open).transpose()? })
    }

    /// Writes the archive, completely or not at all. Returns a message for the operator.
    pub fn write(self, seen: &Seen, settings: &Settings, options: &Options) -> Result<String, String> {
        let harmless = Harmless::of(seen);
        let mut files = files(seen, settings, options, &harmless);
        if let Some(log) = self.log {
            let end = log::end(log).map_err(|error| format!("--log-file cannot be read: {error}"))?;
            files.push(("member.log".to_owned(), log::clean(&end, &harmless)));
        }
        pack(&self.path, &files, seen.now as u64).map_err(|error| cannot_write(&self.path, &error))?;
        Ok(format!(
            "Wrote {}. The archive omits values, key names, passwords, tokens and private keys. It does contain \
             member names, addresses and paths, so review it before you share it.",
            self.path.display()
        ))
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> String {
    format!("--bundle {} cannot be written: {error}", path.display())
}

fn directory(path: &Path) -> &Path {
    path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."))
}

/// The names and contents of the files.
fn files(seen: &Seen, settings: &Settings, options: &Options, harmless: &Harmless) -> Vec<(String, String)> {
    let found = checks::all(seen, settings, options, Audience::Public);
    let mut files = vec![
        ("findings.txt".to_owned(), harmless.text(&report::text(&found, false))),
        ("findings.json".to_owned(), harmless.json(&json!(found)).to_string()),
        ("version.txt".to_owned(), version::text()),
        ("machine.txt".to_owned(), machine(seen)),
    ];
    if let Some(Ok(config)) = &seen.config {
        let line = |(flag, value)| format!("{flag}: {}\n", harmless.setting(flag, value));
        files.push(("settings.txt".to_owned(), config.given().map(line).collect()));
    }
    for (position, (path, directory)) in seen.machine.directories.iter().enumerate() {
        let Ok(directory) = directory else { continue };
        let facts = json!({ "path": path.to_string_lossy(), "facts": directory });
        let (mut clean, mount) = (harmless.json(&facts), &facts["facts"]["mount"]["Ok"]);
        if !mount.is_null() {
            clean["facts"]["mount"]["Ok"] = mount.clone(); // from the kernel, and already without credentials
        }
        files.push((format!("directory-{position}.txt"), format!("{clean:#}\n{}", listing(directory, harmless))));
    }
    files.extend(seen.cluster.iter().flat_map(|cluster| of_cluster(cluster, harmless)));
    files
}

/// The files of a member. Others are only counted, because the directory may be anybody's.
fn listing(directory: &Directory, harmless: &Harmless) -> String {
    let is_numbered = |name: &str| {
        name.split_once('.').is_some_and(|(stem, ending)| {
            stem.split('-').all(|part| part.len() >= 16 && (is_id(part) || harmless::is_number(part)))
                && harmless.has_parts(ending)
        })
    };
    let is_known = |path: &Path| {
        let names: Vec<_> = path.iter().map(|name| name.to_string_lossy()).collect();
        let first = names.first().map_or("", |name| name);
        let is_members = ["member", "wal", "state"].iter().any(|name| first.starts_with(name)) || is_numbered(first);
        is_members && names.iter().all(|name| is_numbered(name) || harmless.has_parts(name))
    };
    let (known, others): (Vec<_>, Vec<_>) = directory.listing.iter().partition(|(path, _)| is_known(path));
    let lines: String = known.iter().map(|(path, facts)| format!("{facts} {path:?}\n")).collect();
    format!("{lines}{} other entries\n", others.len())
}

/// The samples whose names and labels are known.
fn samples(metrics: &str, harmless: &Harmless) -> String {
    let is_label = |pair: &str| {
        let Some((name, value)) = pair.split_once('=') else { return pair.is_empty() };
        let value = value.trim_matches('"');
        LABELS.contains(&name) && (harmless.has_parts(value) || harmless::is_number(value) || is_id(value))
    };
    let is_known = |line: &&str| {
        let Some((series, value)) = line.rsplit_once(' ') else { return false };
        let (name, labels) = series.trim_end_matches('}').split_once('{').unwrap_or((series, ""));
        METRICS.iter().any(|beginning| name.starts_with(beginning))
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            && labels.split(',').all(is_label)
            && value.parse::<f64>().is_ok()
    };
    metrics.lines().filter(is_known).flat_map(|line| [line, "\n"]).collect()
}

fn of_cluster(cluster: &Cluster, harmless: &Harmless) -> Vec<(String, String)> {
    let answers = cluster.facts.answers.iter().map(|answer| match &answer.status {
        Ok(status) => json!({ "endpoint": answer.endpoint, "status": status.to_etcd() }),
        Err(trouble) => json!({ "endpoint": answer.endpoint, "error": trouble.text }),
    });
    let members = json!({ "members": cluster.facts.members.as_ref().ok(), "endpoints": Value::from_iter(answers) });
    let status =
        serde_json::from_str(&crate::health::report::json(&judge(&cluster.facts)).to_string()).unwrap_or_default();
    let mut files = vec![
        ("status.json".to_owned(), format!("{}\n", harmless.json(&status))),
        ("members.json".to_owned(), format!("{:#}\n", harmless.json(&members))),
    ];
    for (position, visit) in cluster.visits.iter().enumerate() {
        let Ok(metrics) = &visit.metrics else { continue };
        for (moment, text) in [("before", &metrics.before.text), ("after", &metrics.after.text)] {
            files.push((
                format!("metrics-{position}-{moment}.txt"),
                format!("# {:?}\n{}", harmless.text(&visit.endpoint), samples(text, harmless)),
            ));
        }
    }
    files
}

/// Of variables, only the names are listed.
fn machine(seen: &Seen) -> String {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let is_ours = |name: &String| ["ETCD", "KONTIKI", "AWS_", "OTEL_"].iter().any(|prefix| name.starts_with(prefix));
    let variables: Vec<String> = environment().map(|(name, _)| name).filter(is_ours).collect();
    let mut text = format!("Unix time: {:.0}\ncores: {cores}\nenvironment variables: {variables:?}\n", seen.now);
    if let Some(limit) = seen.machine.memory {
        writeln!(text, "memory limit in bytes: {limit:?}").expect("a string takes whatever is written");
    }
    for path in platform::current().diagnostic_files() {
        if let Ok(content) = std::fs::read_to_string(path) {
            write!(text, "\n{path}\n{content}").expect("a string takes whatever is written");
        }
    }
    text
}

/// Only the owner can read the archive.
fn pack(path: &Path, files: &[(String, String)], time: u64) -> io::Result<()> {
    let file = tempfile::Builder::new().prefix(".kontiki-doctor-").tempfile_in(directory(path))?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(time);
        archive.append_data(&mut header, format!("kontiki-doctor/{name}"), text.as_bytes())?;
    }
    let file = archive.into_inner()?.finish()?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path).map(drop).map_err(|error| error.error)
}
