//! `kontiki import --tenant`: makes a tenant of the snapshot of a running etcd. Unlike a copy through the API, this keeps the
//! revisions, so clients go on with their watches and their resource versions.

use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_client::http::Method;

use super::args::ImportArgs;
use super::pages::present_revision;
use crate::download::download;
use crate::etcd::spool_file;
use crate::tenants::upload::Restore;
use crate::tenants::{Admin, show};
use kontiki_cli::output::Form;

pub async fn run(args: &ImportArgs, name: &str) -> Result<(), Failure> {
    let (source, admin) = (args.source()?, Admin::connect(args.target(&args.to)?).await?);
    admin.check_restore(name, &Restore::default()).await?;
    let dir = std::env::temp_dir();
    let spool = spool_file(&dir)?;
    download(&source, spool.file(), &dir).await?;
    let tenant = admin.restore(name, spool.path(), &Restore::default()).await?;
    show::warn_of_quota(&tenant);
    print_text(&match args.write_out {
        Form::Simple => show::whole(&tenant),
        Form::Json => format!("{tenant}\n"),
    })?;
    let (now, copied) = (present_revision(&source).await?, tenant["revision"].as_i64().unwrap_or_default());
    if now > copied {
        let advice = format!("Stop etcd's clients, run `kontiki tenant delete {name}`, and run the import again");
        return Err(Failure::error(format!(
            "etcd was modified during the import: the tenant is at revision {copied}, but etcd is now at revision \
             {now}"
        ))
        .advising(Some(advice)));
    }
    Ok(())
}

/// For `--prefix`, which fills an empty tenant. It exists already if an import was interrupted.
pub async fn create_if_missing(args: &ImportArgs, name: &str) -> Result<(), Failure> {
    let admin = Admin::connect(args.target(&args.to)?).await?;
    if admin.find(name).await?.is_none() {
        admin.ask(Method::PUT, &format!("/{name}"), &serde_json::json!({})).await?;
    }
    Ok(())
}
