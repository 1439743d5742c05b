//! Drills in which a member's machine causes the trouble: its disk, its clock or its certificates.

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::drill::Drill;
use super::page::Section;

const MOVE_DATA_DIRECTORY: &str = "etcd/move-data-directory.md";

/// Members of which the first one can get the troubles of `trouble.c`.
fn with_troubled_member(members: usize, settings: &str) -> Drill {
    let mut drill = Drill::prepare(members, settings);
    let library = drill.path(0, "/trouble.so");
    crate::support::build_trouble(&library);
    drill.cluster.set_variable(0, "LD_PRELOAD", library);
    drill.cluster.set_variable(0, "MACHINE", drill.path(0, ""));
    drill.start_all();
    drill
}

/// Three such members, of which the first one leads.
fn with_troubled_leader(settings: &str) -> Drill {
    let drill = with_troubled_member(3, settings);
    drill.shell.until(&format!("kontiki ctl move-leader {}", drill.id(0)), |succeeded, _| succeeded);
    drill
}

/// Overwrites a key with large values until the cluster refuses that for lack of space.
fn fill(drill: &Drill, page: &Section) {
    std::fs::write(drill.shell.home.join("large"), vec![b'x'; 400_000]).unwrap();
    let words = page.quotes("database space exceeded");
    // The write that finds the disk full has no response.
    let is_refused = |printed: &str| printed.contains(words) && printed.contains("docs/etcd/runbooks/disk-full.md");
    drill
        .shell
        .until(&format!("{} put large --command-timeout 1s < large", drill.ctl), |_, printed| is_refused(printed));
}

#[test]
fn disk_full() {
    let mut page = Section::page("etcd/runbooks/disk-full.md");
    let commands = page.commands();
    file_system_full(Drill::start(1, ""), &commands, &page);

    let mut drill = Drill::start(3, "quota-backend-bytes: 3000000");
    drill.put("before", "kept");
    fill(&drill, &page);
    drill.doctor_finds(&page, "alarm-nospace", "");
    assert!(drill.on(0, &page.commands(), &[]).contains("compacted revision"));
    assert!(drill.on(0, &page.commands(), &[]).contains("Finished defragmenting"));
    drill.on(0, &page.commands(), &[]);
    drill.shell.run("kontiki ctl put large < large");
    drill.healthy();
    assert_eq!(drill.get(2, "before"), "kept");
    drop([page.commands(), page.commands()]); // these are for tenants
}

#[test]
fn disk_full_with_tenants() {
    const PAGE: &str = "etcd/runbooks/disk-full.md";
    let mut page = Section::page(PAGE);
    let commands = page.commands();
    file_system_full(Drill::start(1, "").with_tenant(), &commands, &page);
    drop([page.commands(), page.commands(), page.commands()]); // these are for the default tenant

    let mut drill = Drill::start(1, "quota-backend-bytes: 3000000").with_tenant();
    drill.put("before", "kept");
    fill(&drill, &page);
    drill.doctor_finds(&page, "tenant-full", "shop");
    assert!(drill.on(0, &page.commands(), &[]).contains("compacted revision"));
    drill.put("large", "< large");
    fill(&drill, &page);
    drill.on(0, &page.commands(), &[("SIZE", "1GiB")]);
    drill.put("large", "< large");
    drill.doctor_misses("tenant-full");
    assert_eq!(drill.get(0, "before"), "kept");
}

/// A limit for the size of the member's files stands in for a full file system, which only root could mount.
fn file_system_full(mut drill: Drill, commands: &str, page: &Section) {
    drill.put("before", "kept");
    let lock = std::fs::read_to_string(drill.path(0, "/var/lib/kontiki/data/member/LOCK")).unwrap();
    let process = Pid::from_raw(lock.trim().parse().unwrap());
    let limit = |current| prlimit(process, Resource::Fsize, Rlimit { current, maximum: None }).unwrap();
    limit(Some(1 << 20));
    fill(&drill, page);
    drill.logs(0, page.quotes("is full"));
    drill.doctor_finds(page, "disk-full", "m0");
    assert_eq!(drill.get(0, "before"), "kept");

    assert!(drill.on(0, commands, &[]).contains("/var/lib/kontiki/data"));
    limit(None);
    drill.put("after", "written");
    drill.healthy();
}

#[test]
fn slow_disk() {
    let mut page = Section::page("etcd/runbooks/slow-disk.md");
    let mut drill = with_troubled_leader("");
    let data = drill.path(0, "/var/lib/kontiki/data").canonicalize().unwrap();
    std::os::unix::fs::symlink(data, drill.path(0, "/slow-disk")).unwrap();
    let load = drill.shell.start("while true; do kontiki ctl put load on || true; done");
    drill.doctor_finds(&page, "slow-disk", "m0");
    drop(load);

    drill.put("before", "kept");
    let move_leader = page.commands();
    let good = drill.id(1);
    drill.shell.until(&drill.filled(0, &move_leader, &[("ID", &good)]), |succeeded, _| succeeded);
    std::fs::create_dir(drill.path(0, "/var/lib/kontiki/ssd")).unwrap();
    let mut move_log = Section::under(MOVE_DATA_DIRECTORY, "Move only the write-ahead log");
    drill.on(0, &move_log.commands(), &[]);
    drill.on(0, &move_log.commands(), &[]);
    drill.healthy();

    // Now a write needs the first member, which keeps it on the other disk.
    drill.cluster.kill(2);
    drill.put("after", "on-the-fast-disk");
    assert_eq!(drill.get(0, "before"), "kept");
    drill.on(0, "grep -r -q on-the-fast-disk /var/lib/kontiki/ssd/wal", &[]);
}

/// The tenants' log stays in the data directory, so all of it is moved.
#[test]
fn slow_disk_with_tenants() {
    let mut page = Section::page("etcd/runbooks/slow-disk.md");
    let mut drill = with_troubled_leader("").with_tenant();
    let data = drill.path(0, "/var/lib/kontiki/data").canonicalize().unwrap();
    // Only the tenants' files are slow, so the finding cannot come from a write of the default tenant.
    std::os::unix::fs::symlink(data.join("member/tenants"), drill.path(0, "/slow-disk")).unwrap();
    let load = drill.shell.start(&format!("while true; do {} put load on || true; done", drill.ctl));
    drill.doctor_finds(&page, "slow-disk", "m0");
    drop(load);

    drill.put("before", "kept");
    let move_leader = page.commands();
    drill.shell.until(&drill.filled(0, &move_leader, &[("ID", &drill.id(1))]), |succeeded, _| succeeded);
    drill.on(0, page.quotes("systemctl stop kontiki"), &[]);
    drill.put("meanwhile", "written");
    std::fs::create_dir(drill.path(0, "/var/lib/kontiki/ssd")).unwrap();
    let mut move_all = Section::under(MOVE_DATA_DIRECTORY, "Move the data directory");
    for _ in 0..3 {
        drill.on(0, &move_all.commands(), &[]);
    }
    drill.healthy();

    drill.cluster.kill(2);
    drill.put("after", "on-the-fast-disk");
    assert_eq!([drill.get(0, "before"), drill.get(0, "meanwhile")], ["kept", "written"]);
    drill.on(0, "grep -r -q on-the-fast-disk /var/lib/kontiki/ssd/data/member/tenants/wal", &[]);
}

#[test]
fn move_data_directory() {
    let mut page = Section::under(MOVE_DATA_DIRECTORY, "Move the data directory");
    let mut drill = Drill::start(3, "");
    // A large value can stay in a segment of the log, to which the state then has a hard link.
    let large = "x".repeat(400_000);
    std::fs::write(drill.shell.home.join("large"), &large).unwrap();
    drill.shell.until("kontiki ctl put large < large", |succeeded, _| succeeded);
    assert!(drill.get(0, "large") == large);
    let id = drill.id(0);
    std::fs::create_dir(drill.path(0, "/var/lib/kontiki/ssd")).unwrap();

    drill.on(0, &page.commands(), &[]);
    drill.put("meanwhile", "written");
    assert!(drill.on(0, &page.commands(), &[]).contains("member m0"));
    drill.on(0, &page.commands(), &[]);
    drill.healthy();
    assert_eq!(drill.id(0), id);
    std::fs::remove_dir_all(drill.path(0, "/var/lib/kontiki/moved")).unwrap();

    // From here on a write needs the first member.
    drill.cluster.kill(2);
    drill.put("after", "on-the-new-disk");
    assert!(drill.get(0, "large") == large);
    assert_eq!(drill.get(0, "meanwhile"), "written");
    drill.on(0, "grep -r -q on-the-new-disk /var/lib/kontiki/ssd/data", &[]);
    assert!(!drill.path(0, "/var/lib/kontiki/data").exists());
}

#[test]
fn clock_jump() {
    clock_jumps(with_troubled_leader("auto-compaction-retention: 1h"));
}

#[test]
fn clock_jump_with_tenants() {
    // Only in a single-member cluster is the tenant's leader certain to be the member with the wrong clock.
    clock_jumps(with_troubled_member(1, "auto-compaction-retention: 1h").with_tenant());
}

fn clock_jumps(mut drill: Drill) {
    let mut page = Section::page("etcd/runbooks/clock-skew.md");
    let lease = drill.field(0, "lease grant 3600", "ID");
    drill.put("leased", &format!("alive --lease {lease:x}"));
    let revision = drill.field(0, "get leased", "Revision");
    drill.put("later", "written");
    let is_unharmed = |drill: &Drill| {
        assert_eq!(drill.get(0, &format!("leased --rev {revision}")), "alive", "the history is there");
        assert_eq!(drill.get(0, "leased"), "alive");
        assert!((3_000..=3_600).contains(&drill.field(0, &format!("lease timetolive {lease:x}"), "TTL")));
    };

    std::fs::write(drill.path(0, "/clock-ahead"), "").unwrap();
    drill.doctor_finds(&page, "clock-skew", "m0");
    is_unharmed(&drill);

    drill.on(0, &page.commands(), &[]);
    drill.doctor_misses("clock-skew");
    is_unharmed(&drill);
    drill.put("after", "written");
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
    let mut page = Section::page("etcd/runbooks/expired-certificates.md");
    let settings = format!("client-transport-security:\n{TLS}\npeer-transport-security:\n{TLS}");
    let mut drill = Drill::prepare_with_own_certificates(3, &settings);
    drill.shell.run(&format!("openssl req -x509 {NEW_KEY} -days 3650 -subj /CN=ca -keyout ca.key -out ca.crt"));
    drill.shell.run(&format!("openssl req {NEW_KEY} -subj /CN=operator -keyout client.key -out client.csr"));
    drill.shell.run(&sign("client.csr", 365, "client.crt"));
    let files = [("ETCDCTL_CACERT", "ca.crt"), ("ETCDCTL_CERT", "client.crt"), ("ETCDCTL_KEY", "client.key")];
    drill.shell.variables.extend(files.map(|(name, file)| (name, file.to_owned())));
    for machine in 0..3 {
        let request = format!("openssl req {NEW_KEY} -subj /CN=NAME -keyout /etc/kontiki/member.key -out NAME.csr");
        drill.on(machine, &format!("{request}\ncp ca.crt /etc/kontiki"), &[]);
        drill.on(machine, &sign("NAME.csr", 365, "/etc/kontiki/member.crt"), &[]);
    }
    drill.start_all();
    let mut drill = drill.with_tenant();
    drill.put("before", "kept");

    for machine in 0..3 {
        drill.on(machine, &sign("NAME.csr", 0, "/etc/kontiki/member.crt"), &[]);
    }
    let words = page.quotes("expired on");
    for url in &drill.client_urls {
        let get = format!("kontiki ctl --endpoints {url} get before");
        drill.shell.until(&get, |succeeded, printed| !succeeded && printed.contains(words));
    }
    drill.on(2, "systemctl stop kontiki\nsystemctl start --no-block kontiki", &[]);
    drill.logs(2, words);
    drill.doctor_finds(&page, "certificate-expired", "");

    let renew = [page.commands(), page.commands(), page.commands(), page.commands()].join("\n");
    for machine in 0..3 {
        assert!(drill.on(machine, &renew, &[]).contains("notAfter="));
    }
    drill.healthy();
    drill.put("after", "written");
    assert_eq!([drill.get(2, "before"), drill.get(2, "after")], ["kept", "written"]);
}
