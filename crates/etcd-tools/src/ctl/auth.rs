//! `auth enable`, `disable` and `status`.

use clap::Subcommand;
use kontiki_api::rpc::{AuthDisableRequest, AuthStatusRequest, AuthStatusResponse};
use kontiki_cli::Failure;
use kontiki_cli::output::json::Json;
use kontiki_etcd_client::{Context, calls};
use prost::Message;

use super::show::{self, Show, Text, print};

/// Commands about authentication.
#[derive(Subcommand, Debug)]
pub enum AuthCommand {
    /// Enable authentication. The user root must exist.
    Enable,
    /// Disable authentication.
    Disable,
    /// Show whether authentication is enabled.
    Status,
}

/// Runs one of the commands.
pub async fn run(context: &Context, command: AuthCommand) -> Result<(), Failure> {
    match command {
        AuthCommand::Enable => {
            context.write(calls::enable_auth).await?;
            print(b"Authentication Enabled\n")
        }
        AuthCommand::Disable => {
            context.write(async |to| Ok(to.auth().auth_disable(AuthDisableRequest {}).await?.into_inner())).await?;
            print(b"Authentication Disabled\n")
        }
        AuthCommand::Status => {
            let printer = show::printer::<AuthStatusResponse>(context)?;
            let request = AuthStatusRequest {};
            let answer = context.read(async |from| Ok(from.auth().auth_status(request).await?.into_inner())).await?;
            printer.print(&answer)
        }
    }
}

impl Show for AuthStatusResponse {
    const FIELDS: bool = false;
    const PROTOBUF: bool = true;

    fn protobuf(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    fn simple(&self, text: &mut Text) {
        text.line(format!("Authentication Status: {}", self.enabled));
        text.line(format!("AuthRevision: {}", self.auth_revision));
    }

    fn json(&self) -> Json {
        show::answer(&self.header).with_set("enabled", self.enabled).with_set("authRevision", self.auth_revision).into()
    }
}

#[cfg(test)]
mod tests {
    use super::super::show::Format;
    use super::super::show::testing::{header, render};
    use super::*;

    #[test]
    fn output() {
        let answer = AuthStatusResponse { header: header(6), enabled: true, auth_revision: 4 };
        assert_eq!(render(Format::Simple, &answer), "Authentication Status: true\nAuthRevision: 4\n");
        assert_eq!(
            render(Format::Json, &answer),
            "{\"header\":{\"cluster_id\":1,\"member_id\":2,\"revision\":6,\"raft_term\":3},\"enabled\":true,\
             \"authRevision\":4}\n"
        );
    }
}
