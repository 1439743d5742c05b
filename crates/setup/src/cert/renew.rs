//! `cert renew`: extends certificates.
//!
//! A renewal keeps the key, so only one file changes and a member never sees a certificate that does not match its key.
//! It also keeps the start of the validity. Tenants revoke certificates by that time, so a renewal revives none.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::authority::{Authority, Identity, Period, Subject};
use crate::directory::{Directory, SECRETS, Secrets};
use crate::error::SetupError;
use crate::lifetime::Lifetime;
use crate::{files, instructions};

#[derive(Args, Debug)]
pub struct RenewArgs {
    /// Members and clients whose certificates to renew [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Also extend both CAs to ten years from now. They keep their keys, so old and new certificates work together
    #[arg(long, conflicts_with = "names")]
    ca: bool,
    #[command(flatten)]
    lifetime: Lifetime,
}

/// Returns what to tell the operator.
pub fn run(directory: &Directory, args: &RenewArgs) -> Result<String, SetupError> {
    let is_chosen = |name: &String| args.names.is_empty() || args.names.contains(name);
    let members: Vec<_> = directory.cluster.members.iter().filter(|member| is_chosen(&member.name)).collect();
    let clients: Vec<String> = directory.clients()?.into_iter().filter(is_chosen).collect();
    let is_known = |name: &&String| clients.contains(name) || members.iter().any(|member| member.name == **name);
    if let Some(name) = args.names.iter().find(|name| !is_known(name)) {
        return Err(SetupError::Arguments(format!("there is no member or client {name:?}: see `kontiki cert list`")));
    }

    let mut secrets = Secrets::read(directory)?;
    // Nothing is written until every file has been read.
    let mut renewed: Vec<(PathBuf, String)> = Vec::new();
    if args.ca {
        secrets.client_authority = secrets.client_authority.renewed()?;
        secrets.peer_authority = secrets.peer_authority.renewed()?;
        for (_, authority_file, authority) in secrets.member_certificates() {
            renewed.push((directory.path.join(SECRETS).join(authority_file), authority.certificate.clone()));
        }
    }
    let period = Period::from_now(args.lifetime.valid_for);
    for member in &members {
        let path = directory.member_path(member);
        for (stem, authority_file, authority) in secrets.member_certificates() {
            renewed.push(renew(&path.join(stem), Some(&member.host), authority, period)?);
            renewed.extend(args.ca.then(|| (path.join(authority_file), authority.certificate.clone())));
        }
    }
    for client in &clients {
        let (path, authority) = (directory.client_path(client), &secrets.client_authority);
        renewed.push(renew(&path.join("client"), None, authority, period)?);
        renewed.extend(args.ca.then(|| (path.join("ca.crt"), authority.certificate.clone())));
    }
    for (path, content) in &renewed {
        files::replace(path, content)?;
    }
    secrets.warn_if_shortened(period);

    let names: Vec<&str> = members.iter().map(|member| &*member.name).chain(clients.iter().map(|it| &**it)).collect();
    let mut text = format!("Renewed the certificates of {}.\n", names.join(", "));
    let copies: String = members
        .iter()
        .map(|member| instructions::copy(&directory.cluster, member, &directory.member_path(member), "*.crt"))
        .collect();
    if !copies.is_empty() {
        text += &format!("\nCopy them to the members (no restart is needed):\n\n{copies}");
    }
    if !clients.is_empty() {
        text += &format!("\nGive each client its new client.crt{}.\n", if args.ca { " and ca.crt" } else { "" });
    }
    Ok(text)
}

/// The path and the new content of `STEM.crt`.
fn renew(
    stem: &Path,
    host: Option<&str>,
    authority: &Authority,
    period: Period,
) -> Result<(PathBuf, String), SetupError> {
    let old = Identity::read(stem)?;
    let subject = Subject { common_name: &old.common_name, host };
    let certificate = authority.issue(subject, &old.key, Period { start: old.period.start, ..period })?;
    Ok((stem.with_extension("crt"), certificate))
}
