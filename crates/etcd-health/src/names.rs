//! Names of the flags for a connection. They differ between commands, and a message must contain those of the current
//! command.

/// A command's set of flags for a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Names {
    /// `ctl` and `snapshot`: `--cacert`, and the variable `ETCDCTL_CACERT`.
    #[default]
    Ctl,
    /// The source of `import` and `standby`: `--from-cacert`.
    Source,
    /// The cluster that `import` or `standby` fills: `--to-cacert`.
    Target,
    /// The destination of `make-mirror`: `--dest-cacert`.
    Destination,
    /// The cluster in which a server finds the other members: `--discovery-cacert`.
    Registry,
}

/// Flags that appear in messages of lower crates, with the names that `ctl` uses.
const FLAGS: [&str; 5] = ["--cacert", "--cert", "--key", "--user", "--insecure-skip-tls-verify"];

impl Names {
    fn prefix(self) -> &'static str {
        match self {
            Names::Ctl => "",
            Names::Source => "from-",
            Names::Target => "to-",
            Names::Destination => "dest-",
            Names::Registry => "discovery-",
        }
    }

    /// A flag, with its variable if it has one.
    pub fn flag(self, name: &str) -> String {
        match self {
            Names::Ctl => format!("--{name} (or ETCDCTL_{})", name.to_uppercase().replace('-', "_")),
            _ => format!("--{}{name}", self.prefix()),
        }
    }

    /// The same, or none if the command does not have this flag. All commands have flags for user, password,
    /// certificate, key and certificate authorities.
    pub fn known(self, name: &str) -> Option<String> {
        let is_known = match name {
            "auth-jwt-token" => self == Names::Ctl,
            "insecure-skip-tls-verify" => self != Names::Destination,
            _ => true,
        };
        is_known.then(|| self.flag(name))
    }

    /// The flag or argument for the endpoints.
    pub fn endpoints(self) -> &'static str {
        match self {
            Names::Ctl => "--endpoints (or ETCDCTL_ENDPOINTS)",
            Names::Source => "--from",
            Names::Target => "--to",
            Names::Destination => "the DESTINATION argument",
            Names::Registry => "--discovery-endpoints",
        }
    }

    /// The flag for a time limit, in parentheses, or an empty text if the command has none. `make-mirror` has the same
    /// limits for both clusters.
    pub fn limit(self, name: &str) -> String {
        let flag = match (self, name) {
            (Names::Ctl | Names::Destination, name) => format!("--{name}"),
            (Names::Source | Names::Target, "dial-timeout") => return String::new(),
            (Names::Source | Names::Target, name) => format!("--{name}"),
            (Names::Registry, "command-timeout") => "--discovery-request-timeout".to_owned(),
            (Names::Registry, name) => format!("--discovery-{name}"),
        };
        format!(" ({flag})")
    }

    /// The prompt for a missing password.
    pub fn prompt(self) -> &'static str {
        match self {
            Names::Ctl => "Password: ",
            Names::Source => "Password for etcd: ",
            Names::Target => "Password for the destination cluster: ",
            Names::Destination => "Destination Password: ",
            Names::Registry => "Password for the discovery cluster (--discovery-endpoints): ",
        }
    }

    /// Replaces the flags of `ctl` in a message by those of this command.
    pub fn translate(self, text: &str) -> String {
        let replace = |text: String, flag: &&str| text.replace(flag, &format!("--{}{}", self.prefix(), &flag[2..]));
        FLAGS.iter().fold(text.to_string(), replace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_its_own_names() {
        assert_eq!(Names::Ctl.flag("cacert"), "--cacert (or ETCDCTL_CACERT)");
        assert_eq!(Names::Source.flag("user"), "--from-user");
        assert_eq!(Names::Ctl.translate("give --cert and --key"), "give --cert and --key");
        assert_eq!(Names::Target.translate("give --cert and --key"), "give --to-cert and --to-key");
        assert_eq!(Names::Registry.translate("log in with --user"), "log in with --discovery-user");
        assert_eq!(Names::Destination.known("insecure-skip-tls-verify"), None);
    }

    #[test]
    fn a_time_limit_is_named_where_it_can_be_set() {
        let limits = |names: Names| ["dial-timeout", "command-timeout"].map(|name| names.limit(name));
        assert_eq!(limits(Names::Destination), [" (--dial-timeout)", " (--command-timeout)"]);
        assert_eq!(limits(Names::Source), ["", " (--command-timeout)"]);
        assert_eq!(limits(Names::Registry), [" (--discovery-dial-timeout)", " (--discovery-request-timeout)"]);
    }
}
