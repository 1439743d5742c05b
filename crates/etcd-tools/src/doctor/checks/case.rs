//! What all checks of a cluster share: the facts, the names of members and keys, and how commands begin.

use std::hash::{BuildHasher as _, RandomState};

use kontiki_api::rpc::RangeRequest;
use kontiki_cli::doctor::words::{shell, shell_path};
use kontiki_cli::output::gotext;
use kontiki_etcd_client::keys::prefix_end;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_health::status::MemberStatus;

use super::super::args::Options;
use super::super::look::Cluster;
use super::super::look::member::Visit;
use crate::health::judge::judge;
use crate::health::report::{Report, Role};

/// Longer keys are shortened. Members count keys by so many bytes.
const KEY_BYTES_MAX: usize = 256;

/// Who reads the findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// The person who runs the doctor, and may see everything.
    Operator,
    /// Readers of a bug report, who see no names of keys and users, and no text from a settings file.
    Public,
}

/// A cluster under examination.
pub struct Case<'a> {
    pub cluster: &'a Cluster,
    /// What `ctl status` says about it.
    pub report: Report,
    pub now: f64,
    pub options: &'a Options,
    settings: &'a Settings,
    audience: Audience,
    /// Random, so that nobody can find a key by hashing guesses.
    hasher: RandomState,
}

impl<'a> Case<'a> {
    pub fn new(
        cluster: &'a Cluster,
        now: f64,
        settings: &'a Settings,
        options: &'a Options,
        audience: Audience,
    ) -> Self {
        Case { cluster, report: judge(&cluster.facts), now, options, settings, audience, hasher: RandomState::new() }
    }

    /// The name of a visited member, or else its endpoint.
    pub fn name(&self, visit: &Visit) -> String {
        let row = self.report.rows.iter().find(|row| Some(row.id) == visit.id);
        row.map_or_else(|| visit.endpoint.clone(), |row| row.name.clone())
    }

    /// The endpoint of a visit, with a scheme. It need not be the one that was used.
    pub fn url_of(&self, visit: &Visit) -> String {
        if visit.endpoint.contains("://") { visit.endpoint.clone() } else { format!("http://{}", visit.endpoint) }
    }

    /// Whether the doctor has a certificate or a login.
    pub fn has_credentials(&self) -> bool {
        let Settings { tls, login, .. } = self.settings;
        tls.cert.is_some() || login.given().is_some() || login.auth_jwt_token.is_some()
    }

    /// The visit to a member.
    pub fn visit(&self, id: u64) -> Option<&'a Visit> {
        self.cluster.visits.iter().find(|visit| visit.id == Some(id))
    }

    /// The status that a visited member has reported.
    pub fn status(&self, visit: &Visit) -> Option<&'a MemberStatus> {
        self.cluster.facts.answers.iter().find(|answer| answer.endpoint == visit.endpoint)?.status.as_ref().ok()
    }

    /// The highest revision of all members.
    pub fn revision(&self) -> Option<i64> {
        self.cluster.visits.iter().filter_map(|visit| Some(self.status(visit)?.header?.revision)).max()
    }

    /// A command of `kontiki ctl` for one member that responds.
    pub fn ctl(&self, words: &str) -> String {
        self.command("ctl", words)
    }

    /// A command of `kontiki ctl` for each member that responds.
    pub fn ctl_for_each(&self, words: &str) -> String {
        let endpoints: Vec<&str> = self.usable().map(|visit| visit.endpoint.as_str()).collect();
        self.command_at("ctl", &endpoints.join(","), words)
    }

    fn usable(&self) -> impl Iterator<Item = &'a Visit> {
        self.cluster.visits.iter().filter(|visit| self.status(visit).is_some_and(|status| !status.is_learner))
    }

    /// A command of the program, with the flags that reach a member. The leader is the best one.
    pub fn command(&self, command: &str, words: &str) -> String {
        let best = self.usable().min_by_key(|visit| visit.id != Some(self.report.leader));
        let endpoints = best.map_or_else(|| self.settings.endpoints.join(","), |visit| visit.endpoint.clone());
        self.command_at(command, &endpoints, words)
    }

    /// A password is never part of a command, which then asks for it or takes it from a variable.
    fn command_at(&self, command: &str, endpoints: &str, words: &str) -> String {
        let mut line = format!("kontiki {command} --endpoints={}", shell(endpoints));
        // Without the flag, a command such as `compaction` would change the default tenant.
        if let Some(tenant) = self.settings.tenant.as_deref().filter(|_| command == "ctl") {
            line += &format!(" --tenant={}", if self.audience == Audience::Public { "TENANT" } else { tenant });
        }
        let tls = &self.settings.tls;
        for (flag, path) in [("cacert", &tls.cacert), ("cert", &tls.cert), ("key", &tls.key)] {
            line.extend(path.as_ref().map(|path| format!(" --{flag}={}", shell_path(path.as_ref()))));
        }
        if !tls.insecure_transport {
            line += " --insecure-transport=false";
        }
        if tls.insecure_skip_tls_verify {
            line += " --insecure-skip-tls-verify";
        }
        if let Some((user, _)) = self.settings.login.given() {
            line += &format!(" --user={}", if self.audience == Audience::Public { "USER".into() } else { shell(user) });
        }
        format!("{line} {words}")
    }

    /// The command that hands the leadership over, if this member leads and a follower `is_better`.
    pub fn hand_over(&self, visit: &Visit, is_better: impl Fn(&Visit) -> bool) -> Option<String> {
        let mut followers = self.report.rows.iter().filter(|row| row.role == Role::Follower);
        let other = followers.find(|row| self.visit(row.id).is_some_and(&is_better))?;
        // Only the default tenant's leader can be moved by hand.
        let leads = visit.id == Some(self.report.leader) && self.settings.tenant.is_none();
        leads.then(|| self.command_at("ctl", &visit.endpoint, &format!("move-leader {:x}", other.id)))
    }

    /// The commands that delete the history and free its space.
    pub fn compaction(&self) -> Vec<String> {
        let compact = self.revision().map(|revision| self.ctl(&format!("compaction {revision}")));
        compact.into_iter().chain([self.ctl_for_each("defrag")]).collect()
    }

    /// A key for a sentence.
    pub fn key(&self, key: &[u8]) -> String {
        match self.audience {
            Audience::Public => format!("<key {:08x}>", self.hasher.hash_one(key) >> 32),
            Audience::Operator if key.len() >= KEY_BYTES_MAX => format!("{}…", gotext::quote(&key[..KEY_BYTES_MAX])),
            Audience::Operator => gotext::quote(key),
        }
    }

    /// A key or a range for a sentence.
    pub fn range(&self, RangeRequest { key, range_end, .. }: &RangeRequest) -> String {
        match (&key[..], &range_end[..]) {
            (_, []) => format!("the key {}", self.key(key)),
            ([] | [0], [0]) => "the range of all keys".to_owned(),
            _ if *range_end == prefix_end(key) => format!("the prefix {}", self.key(key)),
            _ => format!("the range from {} to {}", self.key(key), self.key(range_end)),
        }
    }

    /// A command of `kontiki ctl` that ends with a key. None if the key must not be shown, or cannot be typed.
    pub fn ctl_with_key(&self, words: &str, key: &[u8]) -> Option<String> {
        let can_be_typed = self.audience == Audience::Operator && key.len() < KEY_BYTES_MAX && !key.contains(&0);
        let separator = if key.starts_with(b"-") { " --" } else { "" };
        can_be_typed.then(|| self.ctl(&format!("{words}{separator} {}", shell(key))))
    }
}
