//! Reads `ETCD_` variables. Shells, unit files, containers and Kubernetes also set variables that are not meant for a
//! member, so those without a flag are ignored with a warning.

use kontiki_cli::settings::nearest::{EMPTY_BACKUP_KEY, NOT_THE_BACKUP_KEY, resembles_backup_key};

use super::tidy::{Tidy, tidy};
use super::{Flag, FlagError, Settings, Source, find, former};

const CONFIG_FILE: &str = "ETCD_CONFIG_FILE";

/// The variables of this process.
pub fn environment() -> Vec<(String, String)> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(key, value)| (text(key), text(value))).collect()
}

/// The flag of a variable.
fn flag_of(key: &str) -> Option<&'static Flag> {
    key.strip_prefix("ETCD_").and_then(|rest| find(&name_of(rest)))
}

fn name_of(rest: &str) -> String {
    rest.to_ascii_lowercase().replace('_', "-")
}

/// The path of the settings file, if a variable contains it.
pub fn config_file(environment: &[(String, String)]) -> Option<String> {
    let (_, text) = environment.iter().find(|(key, _)| key == CONFIG_FILE)?;
    flag_of(CONFIG_FILE).map(|flag| tidy(flag, text).text)
}

/// True if a variable sets a flag other than the path of the settings file.
pub fn has_settings(environment: &[(String, String)]) -> bool {
    environment.iter().any(|(key, text)| key != CONFIG_FILE && !text.trim().is_empty() && flag_of(key).is_some())
}

impl Settings {
    /// Sets flags from the variables. A flag on the command line has precedence over its variable.
    pub(super) fn read_environment(
        &mut self,
        environment: &[(String, String)],
        given: &[(&'static Flag, String)],
    ) -> Result<(), FlagError> {
        let mut unknown = Vec::new();
        for (key, text) in environment {
            let Some(rest) = key.strip_prefix("ETCD_") else { continue };
            if text.trim().is_empty() {
                if flag_of(key).is_some_and(|flag| resembles_backup_key(flag.name)) {
                    return Err(FlagError::Refused {
                        origin: format!("environment variable {key}"),
                        why: EMPTY_BACKUP_KEY.to_owned(),
                    });
                }
                continue; // as in etcd, an empty variable is none
            }
            let Some(flag) = flag_of(key) else {
                // Tools for backups of etcd have variables of their own, which must stay harmless.
                if resembles_backup_key(rest) && rest.split('_').any(|word| word == "AGE") {
                    return Err(FlagError::Refused {
                        origin: format!("environment variable {key}"),
                        why: NOT_THE_BACKUP_KEY.to_owned(),
                    });
                }
                match former::find(&name_of(rest)) {
                    Some(former) => self.warn(format!("environment variable {key} has no effect: {former}")),
                    None => unknown.push(key.as_str()),
                }
                continue;
            };
            if given.iter().any(|(other, _)| other.name == flag.name) {
                self.warn(format!("environment variable {key} is overridden by flag --{}", flag.name));
                continue;
            }
            let Tidy { text, remark } = tidy(flag, text);
            if let Some(remark) = remark {
                self.warn(format!("environment variable {key}: {remark}"));
            }
            if !text.is_empty() {
                self.set_text(flag, &text, Source::Environment, &format!("environment variable {key}"))?;
            }
        }
        match unknown[..] {
            [] => {}
            [key] => self.warn(format!("environment variable {key} is ignored: it does not match any flag")),
            _ => self
                .warn(format!("environment variables {} are ignored: they do not match any flag", unknown.join(", "))),
        }
        Ok(())
    }
}
