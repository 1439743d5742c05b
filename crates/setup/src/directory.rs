//! The cluster directory on the administrator's machine.
//!
//! ```text
//! cluster.json
//! secrets/        client-ca.{crt,key}  peer-ca.{crt,key}  backup.key
//! members/NAME/   kontiki.yaml or store.yaml  server.{crt,key}  peer.{crt,key}  client-ca.crt  peer-ca.crt  backup.key
//! clients/NAME/   profile.yaml  client.{crt,key}  ca.crt, and backup.key for the administrator
//! ```
//!
//! The CAs' keys are only in `secrets`, and no key is ever replaced.

use std::path::{Path, PathBuf};

use rcgen::KeyPair;

use crate::authority::{Authority, Period, Subject, key_pem};
use crate::cluster::{Cluster, MEMBER_COMMON_NAME, VERSION};
use crate::configuration::{self, Start};
use crate::error::SetupError;
use crate::files::{Readers, Tree};
use crate::member::{Member, parse_name};

pub const DEFAULT_PATH: &str = "kontiki-cluster";
pub const CLUSTER_FILE: &str = "cluster.json";
pub const SECRETS: &str = "secrets";
pub const MEMBERS: &str = "members";
pub const CLIENTS: &str = "clients";
/// The name of the administrator's directory in [`CLIENTS`].
pub const ADMINISTRATOR: &str = "admin";
pub const PROFILE: &str = "profile.yaml";

/// An existing cluster directory.
pub struct Directory {
    pub path: PathBuf,
    /// Without the members whose directories have been deleted.
    pub cluster: Cluster,
}

impl Directory {
    pub fn open(path: &Path) -> Result<Directory, SetupError> {
        let file = path.join(CLUSTER_FILE);
        let text = match std::fs::read(&file) {
            Ok(bytes) => kontiki_cli::settings::decode(&bytes),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(SetupError::NoCluster(path.to_owned()));
            }
            Err(error) => return Err(SetupError::read(&file, error)),
        };
        let json: serde_json::Value = serde_json::from_str(&text).map_err(|error| SetupError::read(&file, error))?;
        if json["version"].as_u64().is_some_and(|version| version > VERSION.into()) {
            return Err(SetupError::read(&file, "the file is from a later release of Kontiki: use that release"));
        }
        let mut cluster: Cluster = serde_json::from_value(json).map_err(|error| SetupError::read(&file, error))?;
        for member in &cluster.members {
            parse_name(&member.name).map_err(|problem| SetupError::read(&file, problem))?;
        }
        let present = names_in(&path.join(MEMBERS))?;
        cluster.members.retain(|member| present.contains(&member.name));
        Ok(Directory { path: path.to_owned(), cluster })
    }

    pub fn member_path(&self, member: &Member) -> PathBuf {
        self.path.join(MEMBERS).join(&member.name)
    }

    pub fn client_path(&self, name: &str) -> PathBuf {
        self.path.join(CLIENTS).join(name)
    }

    pub fn clients(&self) -> Result<Vec<String>, SetupError> {
        names_in(&self.path.join(CLIENTS))
    }
}

/// The names of the subdirectories that are not hidden, in order.
fn names_in(path: &Path) -> Result<Vec<String>, SetupError> {
    let entries = match path.read_dir() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|error| SetupError::read(path, error))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|error| SetupError::read(path, error))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.path().is_dir() && !name.starts_with('.') {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

pub fn cluster_json(cluster: &Cluster) -> String {
    serde_json::to_string_pretty(cluster).expect("all keys are strings") + "\n"
}

/// The content of [`SECRETS`], from which the other directories are made.
pub struct Secrets {
    pub client_authority: Authority,
    pub peer_authority: Authority,
    /// In the format of `age-keygen`.
    pub backup_key: String,
}

impl Secrets {
    pub fn create(cluster: &Cluster) -> Result<Secrets, SetupError> {
        use age::secrecy::ExposeSecret as _;

        #[allow(deprecated, reason = "only this kind of key works with the `age` of current distributions")]
        let key = age::x25519::Identity::generate();
        Ok(Secrets {
            client_authority: Authority::create(format!("Kontiki client CA {}", cluster.id))?,
            peer_authority: Authority::create(format!("Kontiki peer CA {}", cluster.id))?,
            backup_key: format!("# public key: {}\n{}\n", key.to_public(), key.to_string().expose_secret()),
        })
    }

    pub fn read(directory: &Directory) -> Result<Secrets, SetupError> {
        let path = directory.path.join(SECRETS);
        let key_file = path.join("backup.key");
        let backup_key = std::fs::read(&key_file).map_err(|error| SetupError::read(&key_file, error))?;
        Ok(Secrets {
            client_authority: Authority::read(&path.join("client-ca"))?,
            peer_authority: Authority::read(&path.join("peer-ca"))?,
            backup_key: kontiki_cli::settings::decode(&backup_key),
        })
    }

    pub fn files(&self) -> Tree {
        let mut tree = Tree::default();
        for (stem, authority) in [("client-ca", &self.client_authority), ("peer-ca", &self.peer_authority)] {
            tree.add(format!("{stem}.crt"), Readers::Everybody, &authority.certificate);
            tree.add(format!("{stem}.key"), Readers::Owner, key_pem(authority.key()));
        }
        tree.add("backup.key", Readers::Owner, &self.backup_key);
        tree
    }

    /// The stems of a member's two certificates, each with the file and the CA that verify it.
    pub fn member_certificates(&self) -> [(&'static str, &'static str, &Authority); 2] {
        [("server", "client-ca.crt", &self.client_authority), ("peer", "peer-ca.crt", &self.peer_authority)]
    }

    pub fn member_files(
        &self,
        cluster: &Cluster,
        member: &Member,
        zone: Option<&str>,
        start: Start,
        period: Period,
    ) -> Result<Tree, SetupError> {
        let mut tree = Tree::default();
        let subject = Subject { common_name: MEMBER_COMMON_NAME, host: Some(&member.host) };
        for (stem, authority_file, authority) in self.member_certificates() {
            let key = KeyPair::generate()?;
            tree.add(format!("{stem}.crt"), Readers::Everybody, authority.issue(subject, &key, period)?);
            tree.add(format!("{stem}.key"), Readers::Group, key_pem(&key));
            tree.add(authority_file, Readers::Everybody, &authority.certificate);
        }
        tree.add("backup.key", Readers::Group, &self.backup_key);
        let text = configuration::of_member(cluster, member, zone, start);
        tree.add(cluster.store.configuration_file(), Readers::Everybody, text);
        Ok(tree)
    }

    pub fn client_files(&self, cluster: &Cluster, common_name: &str, period: Period) -> Result<Tree, SetupError> {
        let mut tree = Tree::default();
        let key = KeyPair::generate()?;
        let certificate = self.client_authority.issue(Subject { common_name, host: None }, &key, period)?;
        tree.add("client.crt", Readers::Everybody, certificate);
        tree.add("client.key", Readers::Owner, key_pem(&key));
        tree.add("ca.crt", Readers::Everybody, &self.client_authority.certificate);
        let is_administrator = common_name == cluster.store.administrator();
        if is_administrator {
            tree.add("backup.key", Readers::Owner, &self.backup_key);
        }
        tree.add(PROFILE, Readers::Everybody, configuration::of_client(cluster, is_administrator));
        Ok(tree)
    }

    /// Says so if a CA cuts the period of a new certificate short.
    pub fn warn_if_shortened(&self, period: Period) {
        let expiry = self.client_authority.expiry().min(self.peer_authority.expiry());
        if expiry.date() < period.end.date() {
            eprintln!(
                "WARNING: the certificates will expire early, on {}, because their CA expires then. To renew the CA, \
                 run `kontiki cert renew --ca`",
                expiry.date()
            );
        }
    }
}
