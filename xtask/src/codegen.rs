//! Writes `crates/api/src/generated` from `crates/api/proto`: messages (prost), services and client stubs (tonic) and the
//! JSON mapping (pbjson). For `crates/tikv-api` it writes only messages. The result is checked in, so that a build of the
//! product needs neither generators nor `protoc`.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use prost::Message;
use prost_types::FileDescriptorSet;

/// A package's name in the .proto files and the file that it becomes.
const PACKAGES: [(&str, &str); 6] = [
    ("mvccpb", "mvccpb"),
    ("authpb", "authpb"),
    ("etcdserverpb", "etcdserverpb"),
    ("v3lockpb", "v3lockpb"),
    ("v3electionpb", "v3electionpb"),
    ("grpc.health.v1", "grpc_health_v1"),
];

/// The packages of TiKV and PD. Each becomes a file of the same name.
const TIKV_PACKAGES: [&str; 8] = ["cdcpb", "deadlock", "errorpb", "keyspacepb", "kvrpcpb", "metapb", "pdpb", "tikvpb"];

/// File name → formatted text.
type Files = BTreeMap<String, String>;

/// Makes the files of a crate from its descriptors. The first path is the crate, the second an empty directory.
type Generator = fn(&FileDescriptorSet, &Path, &Path) -> Result<Files, String>;

/// The crates with generated files.
const CRATES: [(&str, Generator); 2] = [("crates/api", etcd_files), ("crates/tikv-api", tikv_files)];

/// The generators see a plural acronym (`peerURLs`) as three words. Repaired in the Rust names only: on the wire and in
/// JSON the names stay as they are.
const NAME_REPAIRS: [(&str, &str); 2] = [("peer_ur_ls", "peer_urls"), ("client_ur_ls", "client_urls")];

/// Writes the generated files of all crates, or with `only_check` compares them.
pub fn run(workspace: &Path, only_check: bool) -> Result<(), String> {
    CRATES.into_iter().try_for_each(|(name, generator)| {
        let api = workspace.join(name);
        let files = generate(&api, generator)?;
        if only_check { check(&api, &files) } else { write(&api, &files) }
    })
}

fn write(api: &Path, files: &Files) -> Result<(), String> {
    let directory = api.join("src/generated");
    fs::create_dir_all(&directory).map_err(|error| cannot("create", &directory, &error))?;
    for (name, text) in files {
        let path = directory.join(name);
        fs::write(&path, text).map_err(|error| cannot("write", &path, &error))?;
    }
    Ok(())
}

/// Fails when the files on disk are not those that `write` would leave.
fn check(api: &Path, expected: &Files) -> Result<(), String> {
    let directory = api.join("src/generated");
    let mut stale: Vec<String> = Vec::new();
    for (name, text) in expected {
        if fs::read_to_string(directory.join(name)).ok().as_ref() != Some(text) {
            stale.push(format!("{name} differs"));
        }
    }
    for entry in fs::read_dir(&directory).map_err(|error| cannot("list", &directory, &error))? {
        let name =
            entry.map_err(|error| cannot("list", &directory, &error))?.file_name().to_string_lossy().into_owned();
        if !expected.contains_key(&name) {
            stale.push(format!("{name} is not generated any more"));
        }
    }
    if stale.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} is not what the .proto files say ({}); run\n  cargo xtask codegen",
        directory.display(),
        stale.join(", ")
    ))
}

/// Makes the files of a crate without touching the source tree.
fn generate(api: &Path, generator: Generator) -> Result<Files, String> {
    let descriptors = compile(&api.join("proto"))?;
    let scratch = std::env::temp_dir().join(format!("kontiki-codegen-{}", std::process::id()));
    fs::create_dir_all(&scratch).map_err(|error| cannot("create", &scratch, &error))?;
    let outcome = generator(&descriptors, api, &scratch);
    // A directory left behind in the temporary directory harms nobody; the outcome above is what counts.
    drop(fs::remove_dir_all(&scratch));
    outcome
}

fn etcd_files(descriptors: &FileDescriptorSet, api: &Path, scratch: &Path) -> Result<Files, String> {
    services(descriptors, scratch)?;
    mapping(descriptors, scratch)?;
    let mut files = Files::new();
    for (package, file) in PACKAGES {
        for (suffix, kind) in [("", "Messages and services"), (".serde", "JSON mapping")] {
            let text = finish(&scratch.join(format!("{package}{suffix}.rs")), kind, package, api)?;
            files.insert(format!("{file}{suffix}.rs"), text);
        }
    }
    Ok(files)
}

fn tikv_files(descriptors: &FileDescriptorSet, api: &Path, scratch: &Path) -> Result<Files, String> {
    tonic_prost_build::configure()
        .emit_rerun_if_changed(false)
        .bytes(".")
        .btree_map(".")
        .boxed(".kvrpcpb.KvPair.error") // It is rare, and ten times as large as the rest of a pair.
        .out_dir(scratch)
        .compile_fds(descriptors.clone())
        .map_err(|error| format!("cannot write the messages: {error}"))?;
    let file = |package| {
        let name = format!("{package}.rs");
        finish(&scratch.join(&name), "Messages", package, api).map(|text| (name, text))
    };
    TIKV_PACKAGES.into_iter().map(file).collect()
}

/// The text that a generator has written, as it is checked in.
fn finish(raw: &Path, kind: &str, package: &str, api: &Path) -> Result<String, String> {
    let text = fs::read_to_string(raw).map_err(|error| cannot("read", raw, &error))?;
    let head = format!("// {kind} of `{package}`, written by `cargo xtask codegen`. Do not edit.\n");
    format(&(head + &repair(&text)), api)
}

/// Parses every .proto file below `root`.
fn compile(root: &Path) -> Result<FileDescriptorSet, String> {
    let mut files = Vec::new();
    collect(root, &mut files)?;
    files.sort();
    protox::compile(&files, [root]).map_err(|error| format!("cannot compile the .proto files: {error:?}"))
}

fn collect(directory: &Path, files: &mut Vec<PathBuf>) -> Result<(), String> {
    for entry in fs::read_dir(directory).map_err(|error| cannot("list", directory, &error))? {
        let path = entry.map_err(|error| cannot("list", directory, &error))?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else if path.extension() == Some(OsStr::new("proto")) {
            files.push(path);
        }
    }
    Ok(())
}

/// Messages with passwords or tokens in them: they show themselves by hand (`redacted.rs`).
const SECRETIVE: [&str; 5] = [
    ".authpb.User",
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthenticateResponse",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
];

/// Messages, servers and clients. The clients are generic over the channel: who dials is the caller's affair.
fn services(descriptors: &FileDescriptorSet, directory: &Path) -> Result<(), String> {
    tonic_prost_build::configure()
        .build_client(true)
        .build_server(true)
        .build_transport(false)
        .emit_rerun_if_changed(false)
        .bytes(".")
        .skip_debug(SECRETIVE)
        .out_dir(directory)
        .compile_fds(descriptors.clone())
        .map_err(|error| format!("cannot write the services: {error}"))
}

/// The JSON of etcd's gateway: names as in the .proto files, unknown fields ignored.
fn mapping(descriptors: &FileDescriptorSet, directory: &Path) -> Result<(), String> {
    let prefixes: Vec<String> = PACKAGES.iter().map(|(package, _)| format!(".{package}")).collect();
    pbjson_build::Builder::new()
        .register_descriptors(&descriptors.encode_to_vec())
        .and_then(|builder| {
            builder.out_dir(directory).preserve_proto_field_names().ignore_unknown_fields().build(&prefixes)
        })
        .map_err(|error| format!("cannot write the JSON mapping: {error}"))
}

fn repair(text: &str) -> String {
    NAME_REPAIRS.iter().fold(lenient_enums(text), |text, (from, to)| text.replace(from, to))
}

/// Enums in requests may have values that nobody knows (`json.rs` of the API): a field is read as the number it is.
fn lenient_enums(text: &str) -> String {
    let mut lenient = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(end) = rest.find(">()? as i32") {
        let start = rest[..end].rfind("next_value::<").expect("an enum's field is read by `next_value`")
            + "next_value::<".len();
        lenient.push_str(&format!("{}crate::json::Number<{}>>()?.0", &rest[..start], &rest[start..end]));
        rest = &rest[end + ">()? as i32".len()..];
    }
    lenient + rest
}

/// Runs rustfmt with the workspace's settings, so that `cargo fmt` finds nothing to change.
fn format(text: &str, api: &Path) -> Result<String, String> {
    let failed = |error: &dyn std::fmt::Display| format!("cannot run rustfmt: {error}");
    let mut rustfmt = Command::new("rustfmt")
        .args(["--edition", "2024"])
        .current_dir(api) // rustfmt looks for its settings from here upwards
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| failed(&error))?;
    let input = text.to_string();
    let mut pipe = rustfmt.stdin.take().expect("stdin was asked for as a pipe");
    let writer = std::thread::spawn(move || std::io::Write::write_all(&mut pipe, input.as_bytes()));
    let output = rustfmt.wait_with_output().map_err(|error| failed(&error))?;
    let written = writer.join().expect("writing to a pipe does not panic");
    written.map_err(|error| failed(&error))?;
    if !output.status.success() {
        return Err(failed(&output.status));
    }
    String::from_utf8(output.stdout).map_err(|error| failed(&error))
}

fn cannot(what: &str, path: &Path, error: &std::io::Error) -> String {
    format!("cannot {what} {}: {error}", path.display())
}
