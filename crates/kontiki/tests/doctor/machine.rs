//! Certificates, limits, directories and settings files.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::{endpoints, finds, program, until};
use crate::support::{Cluster, free_ports};

/// Writes NAME.crt and NAME.key, for 127.0.0.1 and valid between two days that are counted from today.
pub fn certificate(directory: &Path, name: &str, [from, to]: [i64; 2]) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let day =
        |day: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now.saturating_add_signed(day * 86_400));
    let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
    (parameters.not_before, parameters.not_after) = (day(from), day(to));
    let key = rcgen::KeyPair::generate().unwrap();
    let write = |ending, label, der: &[u8]| {
        let text = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der));
        std::fs::write(directory.join(format!("{name}.{ending}")), text).unwrap();
    };
    write("crt", "CERTIFICATE", parameters.self_signed(&key).unwrap().der());
    write("key", "PRIVATE KEY", &key.serialize_der());
}

#[tokio::test]
async fn certificates_that_members_present() {
    let mut cluster = Cluster::prepare(1, &[]);
    let place = cluster.directory().to_owned();
    let path = |name: &str| place.join(name).display().to_string();
    certificate(&place, "member", [-1, 3]);
    certificate(&place, "peer", [-1, 10]);
    let url = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    let mut flags: Vec<String> = cluster.flags(0).iter().map(|flag| flag.replace("http:", "https:")).collect();
    flags.extend([
        format!("--listen-client-urls={},{url}", cluster.client_url(0)),
        format!("--advertise-client-urls={url}"),
    ]);
    for (side, name) in [("", "member"), ("peer-", "peer")] {
        flags.extend([format!("--{side}cert-file={}.crt", path(name)), format!("--{side}key-file={}.key", path(name))]);
    }
    flags.push(format!("--peer-trusted-ca-file={}", path("peer.crt")));
    cluster.set_flags(0, flags);
    cluster.start_member(0).await;

    let arguments = [&format!("--endpoints={url}"), "--insecure-skip-tls-verify"];
    let soon = format!("\"CN=member\" at {url} expires in 3 days");
    until(&arguments, |report| {
        let has = |text| report.find("certificate-expiring", text).is_some();
        has(&soon) && has("expires in 10 days") && !report.did_not_check("metrics")
    })
    .await;

    // Now no client can connect. The doctor still sees why, and says that first.
    certificate(&place, "member", [-30, -5]);
    let report = finds(
        &[arguments[0], "--cacert", &path("member.crt")],
        &[("certificate-expired", &format!("{url} expired 5 days ago"))],
    )
    .await;
    assert_eq!(report.ids()[0], "certificate-expired");
}

#[tokio::test]
async fn certificates_and_mistakes_in_a_settings_file() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path();
    for (name, days) in [("good", [-1, 90]), ("old", [-9, -3]), ("early", [3, 90])] {
        certificate(place, name, days);
    }
    let read = |name| std::fs::read_to_string(place.join(name)).unwrap();
    std::fs::write(place.join("ca.crt"), read("old.crt") + &read("good.crt")).unwrap();
    let (file, at) = (place.join("m0.yaml"), place.display());
    let settings = format!(
        "\u{feff}data-dir: {at}/gone\r\ncert-file: {at}/old.crt\r\ntrusted-ca-file: {at}/ca.crt\r\n\
         client-cert-file: {at}/good.crt\r\npeer-cert-file: {at}/early.crt\r\npeer-trusted-ca-file: {at}/good.key\r\n"
    );
    std::fs::write(&file, settings).unwrap();
    let arguments = ["--machine-only", "--ignore=open-files-low", "--config-file", file.to_str().unwrap()];
    let report = finds(&arguments, &[("certificate-expired", "old.crt (--cert-file) expired 3 days ago")]).await;
    let expected = ["certificate-expired", "certificate-not-yet-valid", "certificate-unreadable", "data-dir-unusable"];
    assert_eq!(report.ids(), expected);

    std::fs::write(&file, "election-timeout: soon\n").unwrap();
    finds(&arguments, &[("config-invalid", "soon")]).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_low_limit_of_open_files() {
    let cluster = Cluster::start(1, &[]).await;
    let all = endpoints(&cluster);
    cluster.limit_open_files(0, 256);
    finds(&[&all], &[("open-files-low", "the open file limit of m0 is only 256")]).await;
    let connect = |_| std::net::TcpStream::connect(("127.0.0.1", cluster.client_port(0))).unwrap();
    let mut leaked: Vec<_> = (0..90).map(connect).collect();
    for connection in &mut leaked {
        std::io::Write::write_all(connection, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    }
    finds(&[&all], &[("open-files-nearly-used", "256")]).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_data_directory_in_memory() {
    if !kontiki_world::platform::current().is_linux() {
        return eprintln!("skipped: the portable fallback does not identify file systems");
    }
    let Ok(directory) = tempfile::tempdir_in("/dev/shm") else {
        return eprintln!("skipped: /dev/shm cannot be written");
    };
    const TMPFS: i128 = 0x0102_1994;
    if i128::from(rustix::fs::statfs(directory.path()).unwrap().f_type) != TMPFS {
        return eprintln!("skipped: /dev/shm is no tmpfs");
    }
    let arguments = ["--machine-only", "--slow-sync=0", "--data-dir", directory.path().to_str().unwrap()];
    finds(&arguments, &[("volatile-file-system", "tmpfs"), ("slow-disk", "fsync latency in /dev/shm")]).await;
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "the doctor leaves nothing behind");
}

#[tokio::test]
async fn mistakes_on_the_command_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    std::fs::write(path("old"), "keep").unwrap();
    for (arguments, message) in [
        (&["-w", "table"][..], "simple and json"),
        (&["--ignore=hot-keys"], "hot-key"),
        (&["--endpoints=http://root:hunter2@127.0.0.1:1"], "--user"),
        (&["--config-file", &path("none")], "cannot be read"),
        (&["--bundle", &path("old")], "already exists"),
        (&["--bundle", &path("none/new")], "cannot be written"),
        (&["--bundle", &path("new"), "--log-file", &path("")], "--log-file"),
    ] {
        let (code, out, err) = program(&[&["doctor", "--machine-only"], arguments].concat()).await;
        assert!(
            code == 2 && out.is_empty() && err.contains(message) && !err.contains("hunter2"),
            "{arguments:?}: {err}"
        );
    }
    assert_eq!(std::fs::read_to_string(path("old")).unwrap(), "keep");
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[tokio::test]
async fn a_place_for_backups_that_breaks() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("backups");
    let cluster = Cluster::start(1, &[&format!("--backup-to={}", place.display()), "--backup-interval=1s"]).await;
    // The member may create the folder again before the file is in its place.
    for attempt in 0.. {
        let _ = std::fs::rename(&place, directory.path().join(format!("moved-{attempt}")));
        if std::fs::write(&place, "no folder").is_ok() {
            break;
        }
        assert!(attempt < 100, "the folder cannot be replaced");
    }
    finds(&[&endpoints(&cluster)], &[("backup-failing", "backups are failing")]).await;
}

#[tokio::test]
async fn a_member_that_requires_certificates_is_not_reported_as_down() {
    let mut cluster = Cluster::prepare(1, &[]);
    let place = cluster.directory().to_owned();
    certificate(&place, "member", [-1, 300]);
    let url = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    let (cert, key) = (place.join("member.crt").display().to_string(), place.join("member.key").display().to_string());
    let settings =
        [("advertise-client-urls", &url), ("cert-file", &cert), ("key-file", &key), ("trusted-ca-file", &cert)];
    settings.iter().for_each(|(flag, value)| cluster.add_flag(0, format!("--{flag}={value}")));
    cluster.add_flag(0, format!("--listen-client-urls={},{url}", cluster.client_url(0)));
    cluster.add_flag(0, "--client-cert-auth".to_owned());
    cluster.start_member(0).await;

    let file = place.join("m0.yaml");
    std::fs::write(&file, settings.map(|(flag, value)| format!("{flag}: {value}\n")).concat()).unwrap();
    until(&[&format!("--config-file={}", file.display())], |report| report.0["members"][0]["role"] == "leader").await;
    finds(&["--endpoints", &url, "--cacert", &cert], &[("cannot-check", "requires a client certificate")]).await;
}
