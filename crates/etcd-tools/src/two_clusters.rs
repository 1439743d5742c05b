//! The flags with which `import` and `standby` connect to a source and to a target.

use std::time::Duration;

use clap::Args;
use kontiki_etcd_client::names::Names;
use kontiki_etcd_client::settings::{Login, Settings, TlsSettings};

#[derive(Args, Debug)]
pub struct Source {
    /// User for the source cluster: name or name:password. Must be root if authentication is enabled
    #[arg(long, env = "KONTIKI_FROM_USER", hide_env_values = true)]
    from_user: Option<String>,
    /// Password for --from-user
    #[arg(long, env = "KONTIKI_FROM_PASSWORD", hide_env_values = true)]
    from_password: Option<String>,
    /// CA bundle for verifying the source cluster's certificates
    #[arg(long, env = "KONTIKI_FROM_CACERT", value_name = "FILE")]
    from_cacert: Option<String>,
    /// Client certificate for the source cluster
    #[arg(long, env = "KONTIKI_FROM_CERT", value_name = "FILE")]
    from_cert: Option<String>,
    /// Private key for --from-cert
    #[arg(long, env = "KONTIKI_FROM_KEY", value_name = "FILE")]
    from_key: Option<String>,
    /// Do not verify the source cluster's certificates, for example if etcd runs with --auto-tls
    #[arg(long)]
    from_insecure_skip_tls_verify: bool,
}

#[derive(Args, Debug)]
pub struct Target {
    /// User for the target cluster: name or name:password
    #[arg(long, env = "KONTIKI_TO_USER", hide_env_values = true)]
    to_user: Option<String>,
    /// Password for --to-user
    #[arg(long, env = "KONTIKI_TO_PASSWORD", hide_env_values = true)]
    to_password: Option<String>,
    /// CA bundle for verifying the target cluster's certificates
    #[arg(long, env = "KONTIKI_TO_CACERT", value_name = "FILE")]
    to_cacert: Option<String>,
    /// Client certificate for the target cluster
    #[arg(long, env = "KONTIKI_TO_CERT", value_name = "FILE")]
    to_cert: Option<String>,
    /// Private key for --to-cert
    #[arg(long, env = "KONTIKI_TO_KEY", value_name = "FILE")]
    to_key: Option<String>,
    /// Do not verify the target cluster's certificates
    #[arg(long)]
    to_insecure_skip_tls_verify: bool,
}

impl Source {
    pub fn login(&self) -> Login {
        Login { user: self.from_user.clone(), password: self.from_password.clone(), auth_jwt_token: None }
    }

    pub fn settings(&self, endpoints: &[String], timeout: Duration) -> Settings {
        let tls = TlsSettings {
            cacert: self.from_cacert.clone(),
            cert: self.from_cert.clone(),
            key: self.from_key.clone(),
            insecure_skip_tls_verify: self.from_insecure_skip_tls_verify,
            ..TlsSettings::default()
        };
        Settings::of(endpoints.to_vec(), self.login(), tls, timeout).named(Names::Source)
    }
}

impl Target {
    pub fn settings(&self, endpoints: &[String], timeout: Duration) -> Settings {
        let tls = TlsSettings {
            cacert: self.to_cacert.clone(),
            cert: self.to_cert.clone(),
            key: self.to_key.clone(),
            insecure_skip_tls_verify: self.to_insecure_skip_tls_verify,
            ..TlsSettings::default()
        };
        let login = Login { user: self.to_user.clone(), password: self.to_password.clone(), auth_jwt_token: None };
        Settings::of(endpoints.to_vec(), login, tls, timeout).named(Names::Target)
    }

    /// A standby has the users of its source, so the source's login is the default.
    pub fn standby_settings(&self, source: &Source, endpoints: &[String], timeout: Duration) -> Settings {
        let mut settings = self.settings(endpoints, timeout);
        if settings.login.given().is_none() {
            settings.login = source.login();
        }
        settings
    }
}
