//! Writes the seeds of every target into `CORPUS/TARGET/`.

use std::path::PathBuf;

// `cargo fuzz` instruments this binary too, and the instrumentation calls into libFuzzer.
use libfuzzer_sys as _;

type Seeds = fn() -> Vec<Vec<u8>>;

const TARGETS: [(&str, Seeds); 11] = [
    ("embed_files", kontiki_fuzz::embed_files::seeds),
    ("etcd_database", kontiki_fuzz::etcd_database::seeds),
    ("etcd_snapshot", kontiki_fuzz::etcd_snapshot::seeds),
    ("etcd_wal", kontiki_fuzz::etcd_wal::seeds),
    ("grpc_framing", kontiki_fuzz::grpc_framing::seeds),
    ("http2_authority", kontiki_fuzz::http2_authority::seeds),
    ("log_segments", kontiki_fuzz::log_segments::seeds),
    ("lsm_tables", kontiki_fuzz::lsm_tables::seeds),
    ("peer_frames", kontiki_fuzz::peer_frames::seeds),
    ("shards_backup", kontiki_fuzz::shards_backup::seeds),
    ("x509", kontiki_fuzz::x509::seeds),
];

fn main() -> std::io::Result<()> {
    let corpus = std::env::args_os().nth(1).ok_or_else(|| std::io::Error::other("usage: seeds CORPUS"))?;
    for (target, seeds) in TARGETS {
        let directory = PathBuf::from(&corpus).join(target);
        std::fs::create_dir_all(&directory)?;
        for (number, seed) in seeds().into_iter().enumerate() {
            std::fs::write(directory.join(format!("seed-{number:02}")), seed)?;
        }
    }
    Ok(())
}
