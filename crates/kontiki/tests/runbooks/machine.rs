//! Nights in which a member's machine causes the trouble: its disk, its clock or its certificates.

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::night::Night;
use super::page::Section;

/// Three members, of which the first one leads and can get the troubles of `trouble.c`.
fn with_troubled_leader(settings: &str) -> Night {
    let mut night = Night::prepare(3, "http", settings);
    let library = night.path(0, "/trouble.so");
    crate::support::build_trouble(&library);
    night.cluster.set_variable(0, "LD_PRELOAD", library);
    night.cluster.set_variable(0, "MACHINE", night.path(0, ""));
    night.start_all();
    night.shell.until(&format!("kontiki ctl move-leader {}", night.id(0)), |succeeded, _| succeeded);
    night
}

/// Overwrites a key with large values until the cluster refuses that for lack of space.
fn fill(night: &Night, page: &Section) {
    std::fs::write(night.shell.home.join("large"), vec![b'x'; 400_000]).unwrap();
    let words = page.quotes("database space exceeded");
    // The write that finds the disk full has no response.
    night.shell.until("kontiki ctl put large --command-timeout 1s < large", |_, printed| printed.contains(words));
}

#[test]
fn disk_full() {
    let mut page = Section::named("Disk full");
    file_system_full(&page.commands(), &page);

    let mut night = Night::start(3, "quota-backend-bytes: 3000000");
    night.put("before", "kept");
    fill(&night, &page);
    night.doctor_finds(&page, "alarm-nospace", "");
    night.on(0, &page.commands(), &[]);
    night.shell.run("kontiki ctl put large < large");
    night.healthy();
    assert_eq!(night.get(2, "before"), "kept");
}

/// A limit for the size of the member's files stands in for a full file system, which only root could mount.
fn file_system_full(commands: &str, page: &Section) {
    let mut night = Night::start(1, "");
    night.put("before", "kept");
    let lock = std::fs::read_to_string(night.path(0, "/var/lib/kontiki/data/member/LOCK")).unwrap();
    let process = Pid::from_raw(lock.trim().parse().unwrap());
    let limit = |current| prlimit(process, Resource::Fsize, Rlimit { current, maximum: None }).unwrap();
    limit(Some(1 << 20));
    fill(&night, page);
    night.logs(0, page.quotes("is full"));
    night.doctor_finds(page, "disk-full", "m0");
    assert_eq!(night.get(0, "before"), "kept");

    assert!(night.on(0, commands, &[]).contains("/var/lib/kontiki/data"));
    limit(None);
    night.put("after", "written");
    night.healthy();
}

#[test]
fn slow_disk() {
    let mut page = Section::named("Slow disk");
    let mut night = with_troubled_leader("");
    let data = night.path(0, "/var/lib/kontiki/data").canonicalize().unwrap();
    std::os::unix::fs::symlink(data, night.path(0, "/slow-disk")).unwrap();
    let load = night.shell.start("while true; do kontiki ctl put load on || true; done");
    night.doctor_finds(&page, "slow-disk", "m0");
    drop(load);

    night.put("before", "kept");
    let (move_leader, good) = (page.commands(), night.id(1));
    night.shell.until(&night.filled(0, &move_leader, &[("ID", &good)]), |succeeded, _| succeeded);
    std::fs::create_dir(night.path(0, "/var/lib/kontiki/fast")).unwrap();
    night.on(0, &page.commands(), &[]);
    night.healthy();

    // Now a write needs the first member, which keeps it on the other disk.
    night.cluster.kill(2);
    night.put("after", "on-the-fast-disk");
    assert_eq!(night.get(0, "before"), "kept");
    night.on(0, "grep -r -q on-the-fast-disk /var/lib/kontiki/fast/wal", &[]);
}

#[test]
fn clock_jump() {
    let mut page = Section::named("Clock jump");
    let mut night = with_troubled_leader("auto-compaction-retention: 1h");
    let lease = night.field(0, "lease grant 3600", "ID");
    night.put("leased", &format!("alive --lease {lease:x}"));
    let revision = night.field(0, "get leased", "Revision");
    night.put("later", "written");
    let is_unharmed = |night: &Night| {
        assert_eq!(night.get(0, &format!("leased --rev {revision}")), "alive", "the history is there");
        assert_eq!(night.get(0, "leased"), "alive");
        assert!((3_000..=3_600).contains(&night.field(0, &format!("lease timetolive {lease:x}"), "TTL")));
    };

    std::fs::write(night.path(0, "/clock-ahead"), "").unwrap();
    night.doctor_finds(&page, "clock-skew", "m0");
    is_unharmed(&night);

    night.on(0, &page.commands(), &[]);
    night.doctor_misses("clock-skew");
    is_unharmed(&night);
    night.put("after", "written");
}

const TLS: &str = "  cert-file: /etc/kontiki/member.crt
  key-file: /etc/kontiki/member.key
  trusted-ca-file: /etc/kontiki/ca.crt
  client-cert-auth: true";

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// Signs a request with the test's authority. With 0 days, the certificate ends within a second.
fn sign(request: &str, days: u32, certificate: &str) -> String {
    format!(
        "openssl x509 -req -in {request} -CA ca.crt -CAkey ca.key -CAcreateserial -days {days} -out signed.crt \
         -extfile <(echo subjectAltName=IP:127.0.0.1)\nmv signed.crt {certificate}"
    )
}

#[test]
#[ignore = "the runbook needs OpenSSL 3; `.ci/release runbooks` runs this test"]
fn expired_certificates() {
    let mut page = Section::named("Expired certificates");
    let settings = format!("client-transport-security:\n{TLS}\npeer-transport-security:\n{TLS}");
    let mut night = Night::prepare(3, "https", &settings);
    night.shell.run(&format!("openssl req -x509 {NEW_KEY} -days 3650 -subj /CN=ca -keyout ca.key -out ca.crt"));
    night.shell.run(&format!("openssl req {NEW_KEY} -subj /CN=operator -keyout client.key -out client.csr"));
    night.shell.run(&sign("client.csr", 365, "client.crt"));
    let files = [("ETCDCTL_CACERT", "ca.crt"), ("ETCDCTL_CERT", "client.crt"), ("ETCDCTL_KEY", "client.key")];
    night.shell.variables.extend(files.map(|(name, file)| (name, file.to_owned())));
    for machine in 0..3 {
        let request = format!("openssl req {NEW_KEY} -subj /CN=NAME -keyout /etc/kontiki/member.key -out NAME.csr");
        night.on(machine, &format!("{request}\ncp ca.crt /etc/kontiki"), &[]);
        night.on(machine, &sign("NAME.csr", 365, "/etc/kontiki/member.crt"), &[]);
    }
    night.start_all();
    night.put("before", "kept");

    for machine in 0..3 {
        night.on(machine, &sign("NAME.csr", 0, "/etc/kontiki/member.crt"), &[]);
    }
    let words = page.quotes("expired on");
    for url in &night.client_urls {
        let get = format!("kontiki ctl --endpoints {url} get before");
        night.shell.until(&get, |succeeded, printed| !succeeded && printed.contains(words));
    }
    night.on(2, "systemctl stop kontiki\nsystemctl start --no-block kontiki", &[]);
    night.logs(2, words);
    night.doctor_finds(&page, "certificate-expired", "");

    let renew = page.commands();
    for machine in 0..3 {
        assert!(night.on(machine, &renew, &[]).contains("notAfter="));
    }
    night.healthy();
    night.put("after", "written");
    assert_eq!([night.get(2, "before"), night.get(2, "after")], ["kept", "written"]);
}
