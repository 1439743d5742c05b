//! Who may read and change the values that placement keeps for etcd's API. The rights themselves are among them.

use kontiki_shards::findings::list;
use kontiki_shards::{Error, Placement, Policy, Request, Response, Right, Scope, Setting, Span, StoreId, StoreState};

use crate::access::{Denied, Session, is_store};

/// The values of the stores themselves.
const OURS: &[u8] = b"/kontiki/";
/// Every Go client reads this.
const SAVED_SAFE_POINT: &[u8] = b"/tidb/store/gcworker/saved_safe_point";

/// Where TiKV's clients keep the values of a keyspace.
fn span_of(keyspace: u32) -> Span {
    Span::with_prefix(format!("/keyspaces/tidb/{keyspace}/").as_bytes())
}

impl Session<'_> {
    pub(super) fn sees_setting(&self, key: &[u8]) -> bool {
        if key.starts_with(OURS) {
            return self.may(Right::Monitor);
        }
        key == SAVED_SAFE_POINT
            || self.may(Right::Read(Scope::All))
            || self.keyspaces().any(|number| span_of(number).contains(key))
    }

    /// Refuses a change of settings that the caller may not make, or that would break the access control.
    pub(super) async fn check_setting(&self, request: &Placement) -> Result<Result<(), Error>, Denied> {
        let span = match request {
            Placement::PutSetting(key, _) => Span::only(key),
            Placement::DeleteSettings(span) => span.clone(),
            _ => return Ok(Ok(())),
        };
        let scope = self.keyspaces().find(|number| span_of(*number).covers(&span)).map_or(Scope::All, Scope::Keyspace);
        self.need(if Span::with_prefix(OURS).intersect(&span).is_some() { Right::Steer } else { Right::Write(scope) })?;
        if Policy::span_of_rights().intersect(&span).is_none() {
            return Ok(Ok(()));
        }
        let mut settings = match self.store.call(Request::Placement(Placement::Settings(Policy::span()))).await {
            Ok(Response::Settings(_, settings)) => settings,
            Ok(_) => {
                return Ok(Err(Error::Unavailable("the placement service did not return the permissions".to_owned())));
            }
            Err(error) => return Ok(Err(error)),
        };
        let was_open = Policy::read(&settings).rights.is_empty();
        match request {
            Placement::PutSetting(key, _) => settings.push(Setting { key: key.clone(), ..Setting::default() }),
            _ => settings.retain(|setting| !span.contains(&setting.key)),
        }
        Ok(self.check_permissions(&Policy::read(&settings), was_open).map_err(Error::Invalid))
    }

    /// Refuses rights that some store would not enforce, or that would lock out the stores or the caller.
    fn check_permissions(&self, policy: &Policy, was_open: bool) -> Result<(), String> {
        if policy.rights.is_empty() {
            // This store would go on rejecting clients, and would turn access control on again at its next start.
            if self.initial_administrator.is_some() {
                return Err("access control cannot be turned off while a store runs with --initial-admin".to_owned());
            }
            return Ok(());
        }
        let stores = self.store.stores().borrow().clone();
        let present = stores.iter().filter(|store| store.state != StoreState::Removed).map(|store| store.id);
        let unnamed: Vec<StoreId> =
            present.filter(|id| policy.stores.get(id).is_none_or(|it| it.name.is_none())).collect();
        if was_open && !unnamed.is_empty() {
            return Err(format!(
                "access control cannot be enforced by these stores: {}. Each store must run this release with \
                 --cert-file and --trusted-ca-file and without --allow-plaintext, and its certificate must have a \
                 common name",
                list(&unnamed)
            ));
        }
        let Some(name) = self.name else {
            return Err("changing permissions requires a client certificate with a common name".to_owned());
        };
        if is_store(self, policy, name) || policy.rights.get(name).is_some_and(|rights| rights.allow(Right::Steer)) {
            return Ok(());
        }
        let advice = if was_open {
            "first grant the certificate that permission with `kontiki ranges access grant --admin`"
        } else {
            "ask another administrator to make this change"
        };
        Err(format!(
            "after this change, your certificate {name:?} would not be allowed to administer the cluster: {advice}"
        ))
    }
}
