//! `cert issue`: adds the directory of a member or a client.

use clap::Subcommand;
use kontiki_cli::doctor::words::shell_path;

use crate::authority::Period;
use crate::cluster::{MEMBER_COMMON_NAME, Store};
use crate::configuration::Start;
use crate::directory::{ADMINISTRATOR, CLUSTER_FILE, Directory, PROFILE, Secrets, cluster_json};
use crate::error::SetupError;
use crate::lifetime::Lifetime;
use crate::member::{Member, NAME_BYTES_MAX, parse_name};
use crate::{files, instructions};

const OCCUPIED: &str =
    "extend its certificate with `kontiki cert renew`, or, if it was revoked, delete the directory to get a new one";

#[derive(Subcommand, Debug)]
pub enum IssueCommand {
    /// Create the directory of a member that will join the cluster
    Member {
        /// Address of the member, as [NAME=]HOST[:PORT]
        #[arg(value_parser = Member::parse)]
        member: Member,
        /// Availability zone of a member of the sharded store
        #[arg(long, value_parser = parse_name)]
        zone: Option<String>,
        #[command(flatten)]
        lifetime: Lifetime,
    },
    /// Create a client certificate that is confined to one tenant of the etcd store. Create the tenant first
    Tenant {
        /// Name of the tenant
        #[arg(value_parser = tenant_name)]
        name: String,
        /// Authenticate as this user of the tenant, if the tenant has authentication enabled
        #[arg(long, value_parser = parse_name)]
        user: Option<String>,
        #[command(flatten)]
        lifetime: Lifetime,
    },
    /// Create a client certificate for an application. It has no access to data until you grant some
    App {
        /// Name of the application, which becomes the certificate's common name
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        lifetime: Lifetime,
    },
}

fn tenant_name(text: &str) -> Result<String, String> {
    let name = parse_name(text)?;
    if !name.chars().all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-') {
        return Err("a tenant's name consists of lower-case letters, digits and hyphens".to_owned());
    }
    Ok(name)
}

/// Returns what to tell the operator.
pub fn run(directory: Directory, command: &IssueCommand) -> Result<String, SetupError> {
    let secrets = Secrets::read(&directory)?;
    match command {
        IssueCommand::Member { member, zone, lifetime } => {
            add_member(directory, &secrets, member, zone.as_deref(), *lifetime)
        }
        IssueCommand::Tenant { name, user, lifetime } => {
            add_tenant(&directory, &secrets, name, user.as_deref(), *lifetime)
        }
        IssueCommand::App { name, lifetime } => add_application(&directory, &secrets, name, *lifetime),
    }
}

fn add_member(
    mut directory: Directory,
    secrets: &Secrets,
    member: &Member,
    zone: Option<&str>,
    lifetime: Lifetime,
) -> Result<String, SetupError> {
    let store = directory.cluster.store;
    if zone.is_some() && store == Store::Etcd {
        return Err(SetupError::Arguments("--zone applies only to the sharded store".to_owned()));
    }
    let has_zone = |member: &Member| {
        let file = std::fs::read_to_string(directory.member_path(member).join(store.configuration_file()));
        file.is_ok_and(|file| file.lines().any(|line| line.starts_with("zone:")))
    };
    if zone.is_none() && directory.cluster.members.iter().any(has_zone) {
        return Err(SetupError::Arguments("the other stores have zones, so --zone is required".to_owned()));
    }
    // Without the address of a running member, a new store would bootstrap a second cluster.
    if directory.cluster.members.is_empty() {
        return Err(SetupError::Arguments(format!(
            "{} contains no member directories, so there is no cluster to join: put the existing members' directories \
             back",
            directory.path.display()
        )));
    }
    let member = directory.cluster.add(member.clone()).map_err(|conflict| {
        SetupError::Arguments(format!("{conflict}. If a member has left the cluster, delete its directory first"))
    })?;
    let period = Period::backdated(lifetime.valid_for);
    let tree = secrets.member_files(&directory.cluster, &member, zone, Start::Join, period)?;
    let path = directory.member_path(&member);
    if path.exists() {
        return Err(SetupError::Exists { path, advice: "delete the directory, or choose another name" });
    }
    // In this order, an interrupted command can be repeated: a listed member without a directory does not count.
    files::replace(&directory.path.join(CLUSTER_FILE), &cluster_json(&directory.cluster))?;
    tree.create(&path, OCCUPIED)?;
    secrets.warn_if_shortened(period);
    let register = match store {
        Store::Etcd => {
            let url = format!("https://{}", member.advertised(member.peer_port()));
            format!("  kontiki ctl member add {} --peer-urls {}\n", member.name, kontiki_cli::doctor::words::shell(url))
        }
        Store::Sharded => String::new(),
    };
    let start = instructions::start(&directory.cluster, &member, &path);
    Ok(format!(
        "Created {}.\n\nIf you have added options to the other members, such as an audit log, add them to its {} too. Then \
         add the member to the cluster:\n\n{register}{start}\nFinally, add its address to the endpoints in your profiles.\n",
        path.display(),
        store.configuration_file()
    ))
}

fn add_tenant(
    directory: &Directory,
    secrets: &Secrets,
    tenant: &str,
    user: Option<&str>,
    lifetime: Lifetime,
) -> Result<String, SetupError> {
    if directory.cluster.store == Store::Sharded {
        return Err(SetupError::Arguments(
            "the sharded store has keyspaces instead of tenants: use `kontiki cert issue app`".to_owned(),
        ));
    }
    let (name, common_name) = match user {
        Some(user) => (format!("{tenant}.{user}"), format!("kontiki-tenant:{tenant}:{user}")),
        None => (tenant.to_owned(), format!("kontiki-tenant:{tenant}")),
    };
    if common_name.len() > NAME_BYTES_MAX {
        return Err(SetupError::Arguments(format!(
            "the common name {common_name} is longer than {NAME_BYTES_MAX} characters: use `kontiki cert issue app`, \
             and bind that certificate to the tenant"
        )));
    }
    let created = add_client(directory, secrets, &name, &common_name, lifetime)?;
    let profile = shell_path(&directory.client_path(&name).join(PROFILE));
    Ok(format!(
        "{created}\nThe certificate works only if tenant {tenant} already exists. Test it:\n\n  kontiki ctl --profile \
         {profile} get greeting\n"
    ))
}

fn add_application(
    directory: &Directory,
    secrets: &Secrets,
    name: &str,
    lifetime: Lifetime,
) -> Result<String, SetupError> {
    let store = directory.cluster.store;
    if [store.administrator(), MEMBER_COMMON_NAME].contains(&name) {
        return Err(SetupError::Arguments(format!(
            "a certificate named {name} would have full access: choose another name"
        )));
    }
    let created = add_client(directory, secrets, name, name, lifetime)?;
    let grant = match store {
        Store::Etcd => format!("kontiki tenant set TENANT --bind {name}"),
        Store::Sharded => format!("kontiki ranges access grant {name} --write KEYSPACE"),
    };
    Ok(format!("{created}\nTo give the application access to data:\n\n  {grant}\n"))
}

fn add_client(
    directory: &Directory,
    secrets: &Secrets,
    name: &str,
    common_name: &str,
    lifetime: Lifetime,
) -> Result<String, SetupError> {
    let path = directory.client_path(name);
    if name == ADMINISTRATOR {
        return Err(SetupError::Arguments(format!("{} is reserved for the administrator", path.display())));
    }
    let period = Period::from_now(lifetime.valid_for);
    secrets.client_files(&directory.cluster, common_name, period)?.create(&path, OCCUPIED)?;
    secrets.warn_if_shortened(period);
    Ok(format!("Created {}. The client needs ca.crt, client.crt and client.key.\n", path.display()))
}
