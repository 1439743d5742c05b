//! Runs the pages that need a cluster with mutual TLS. `.ci/release runbooks` selects these tests by the words
//! `from_the_package` in their names.

use std::path::Path;

use super::{runbook, without_root};
use crate::runbooks::page::{Section, fenced_blocks, read};
use crate::runbooks::shell::{Running, Shell};
use crate::support::free_ports;

const PRODUCTION: &str = "sharded/production.md";
const RENEWAL: &str = "sharded/renew-certificates.md";
const MACHINES: [usize; 3] = [1, 2, 3];
/// Leaves out the findings that depend on the machine of the test.
const DOCTOR: &str = "kontiki doctor --ignore volatile-file-system,slow-disk,disk-space-low";

/// The three machines of the production guide. The shell's directory is the operator's workstation.
struct Deployment {
    stores: Vec<Running>,
    shell: Shell,
    client_port: u16,
    peer_port: u16,
}

impl Deployment {
    /// Follows the guide until the application has written its first key.
    fn start(dir: &Path) -> Deployment {
        let ports = free_ports(2);
        let mut deployment =
            Deployment { stores: Vec::new(), shell: Shell::new(dir), client_port: ports[0], peer_port: ports[1] };
        deployment.run(1, &Section::under(PRODUCTION, "2. Create the certificates and a backup key").commands());

        let check = Section::under(PRODUCTION, "3. Write the configuration file").commands();
        for (machine, zone) in MACHINES.into_iter().zip(["a", "b", "c"]) {
            deployment.configure(machine, zone);
            assert_eq!(deployment.run(machine, &check), "The configuration is valid.\n");
            let start = deployment.on(machine, "kontiki store --config-file /etc/kontiki/store.yaml");
            let store = deployment.shell.start(&start);
            deployment.stores.push(store);
        }
        let status = deployment.on(1, &Section::under(PRODUCTION, "4. Start the stores").commands());
        deployment
            .shell
            .until(&status, |is_healthy, said| is_healthy && said.contains("survives the loss of any one zone"));

        let mut permissions = Section::under(PRODUCTION, "5. Grant permissions");
        deployment.run(1, &permissions.commands());
        deployment.shell.until(&deployment.on(1, &permissions.commands()), |_, said| said.ends_with("hello\n"));
        deployment
    }

    /// Fills a machine's `/etc/kontiki`.
    fn configure(&self, machine: usize, zone: &str) {
        let copy = format!(
            "install -d /etc/kontiki
             cp ca.crt backup.key /etc/kontiki
             cp store{machine}.crt /etc/kontiki/store.crt
             cp store{machine}.key /etc/kontiki/store.key"
        );
        self.run(machine, &copy);
        let configuration = fenced_blocks(&read(PRODUCTION), "yaml")[0]
            .replace("listen: 10.0.0.1", &format!("listen: 10.0.0.{machine}"))
            .replace("zone: a", &format!("zone: {zone}"));
        std::fs::write(self.on(machine, "/etc/kontiki/store.yaml"), self.on(machine, &configuration)).unwrap();
    }

    /// Gives a text from the manual the addresses of this cluster and the paths of one of its machines.
    fn on(&self, machine: usize, text: &str) -> String {
        let home = self.shell.home.display().to_string();
        without_root(text)
            .replace("kontiki doctor", DOCTOR)
            .replace("10.0.0.", "127.0.0.")
            // The client port may begin with the digits of the manual's peer port.
            .replace(":2380", ":PEER_PORT")
            .replace(":2379", &format!(":{}", self.client_port))
            .replace(":PEER_PORT", &format!(":{}", self.peer_port))
            .replace("/etc/kontiki", &format!("{home}/etc{machine}"))
            .replace("/var/lib/kontiki-store/data", &format!("{home}/data{machine}"))
            .replace("/var/backups", &home)
    }

    fn run(&self, machine: usize, commands: &str) -> String {
        self.shell.run(&self.on(machine, commands))
    }

    /// Runs commands that were written for the first machine on each machine.
    fn run_everywhere(&self, commands: &str) {
        for machine in MACHINES {
            let own = commands
                .replace("IP:10.0.0.1", &format!("IP:10.0.0.{machine}"))
                .replace("store1.", &format!("store{machine}."));
            self.run(machine, &own);
        }
    }
}

#[test]
#[ignore = "needs openssl, age, and the addresses of Linux's loopback"]
fn a_new_operator_gets_from_the_package_to_production() {
    let dir = tempfile::tempdir().unwrap();
    let deployment = Deployment::start(dir.path());
    let shell = &deployment.shell;

    let mut denied = runbook("permission-denied");
    let put = "kontiki ranges --endpoints 10.0.0.2:2379 --cacert ca.crt --cert shop.crt --key shop.key put k v";
    let refusal = shell.refused(&deployment.on(1, put));
    assert!(refusal.contains(denied.quotes("permission denied")), "{refusal}");
    assert!(refusal.contains(denied.quotes("keys outside its keyspaces")), "{refusal}");
    let mut next_step = || {
        let commands = denied.commands().replace("NAME", "shop").replace("KEYSPACE", "DEFAULT");
        deployment.on(1, &format!("export KONTIKI_CONFIG_FILE=/etc/kontiki/store.yaml\n{commands}"))
    };
    shell.run(&next_step());
    shell.run(&next_step());
    shell.until(&next_step(), |is_allowed, _| is_allowed);

    let mut verification = Section::under(PRODUCTION, "7. Verify the deployment");
    let report = deployment.run(1, &verification.commands());
    assert!(report.contains(verification.quotes("all intact")), "{report}");
    assert!(report.contains(verification.quotes("No problems found.")), "{report}");
    let decrypted = shell.run(
        "for file in kontiki/ranges-*/backups/*; do
             age --decrypt --identity backup.key $file >plain
             head -c 14 plain
         done",
    );
    assert!(decrypted.starts_with("kontiki-blocks"), "{decrypted}");
}

#[test]
#[ignore = "needs openssl, age, and the addresses of Linux's loopback"]
fn a_cluster_from_the_package_gets_new_certificates_and_a_new_ca_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let deployment = Deployment::start(dir.path());
    let shell = &deployment.shell;
    let doctor = deployment.on(1, &Section::under(RENEWAL, "Check when certificates expire").commands());

    let mut store = Section::under(RENEWAL, "Renew a store certificate");
    let issue = store.commands();
    let install = store.commands();
    let renew_store = format!("{issue}\n{install}");
    // The doctor does not have the second machine's files, so this shows which certificate that store presents.
    deployment.run_everywhere(&renew_store.replace("-days 825", "-days 20"));
    let presented = format!("at https://127.0.0.2:{} expires in", deployment.client_port);
    shell.until(&doctor, |_, said| said.contains("certificate-expiring") && said.contains(&presented));
    deployment.run_everywhere(&renew_store);
    shell.until(&doctor, |is_clean, _| is_clean);

    let mut client = Section::under(RENEWAL, "Renew a client certificate");
    let renew_client = client.commands();
    let scan = deployment.on(1, &client.commands());
    deployment.run(1, &renew_client);
    assert_eq!(shell.run(&scan), "greeting\thello\n");

    let mut rotation = Section::under(RENEWAL, "Rotate the CA");
    deployment.run(1, &rotation.commands());
    deployment.run_everywhere(&rotation.commands());
    deployment.run_everywhere(&renew_store);
    // The client still has its certificate from the old CA.
    assert_eq!(shell.run(&scan.replace("--cacert ca.crt", "--cacert bundle.crt")), "greeting\thello\n");
    shell.run("cp shop.crt old-shop.crt; cp shop.key old-shop.key");
    deployment.run(1, &renew_client);
    deployment.run_everywhere(&rotation.commands());
    shell.until(&deployment.on(1, &rotation.commands()), |is_healthy, _| is_healthy);
    assert_eq!(shell.run(&scan), "greeting\thello\n");
    shell.refused(&scan.replace("shop.", "old-shop."));
}
