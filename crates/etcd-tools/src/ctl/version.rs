//! `version`.

use kontiki_cli::Failure;
use kontiki_etcd_client::Context;

use super::show::print;

/// The version of etcd's API.
const API_VERSION: &str = "3.7";

/// Prints the versions. The output does not depend on `-w`.
pub fn run(_context: &Context) -> Result<(), Failure> {
    let number = kontiki_server::Versions::default().server;
    let text = format!(
        "etcdctl version: {number}\nAPI version: {API_VERSION}\nKontiki version: {}\n",
        kontiki_cli::version::NUMBER
    );
    print(text.as_bytes())
}
