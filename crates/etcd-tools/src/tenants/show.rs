//! Tenants as text, from the answers of a member.

use std::fmt::Write;

use kontiki_backups::time;
use kontiki_cli::output::gotext;
use kontiki_cli::output::table::Table;
use kontiki_health::exact_size;
use serde_json::Value;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

fn joined(list: &Value) -> String {
    list.as_array().into_iter().flatten().map(text).collect::<Vec<_>>().join(",")
}

/// A figure for the whole cluster if the other members were asked, and otherwise that of the responding member.
fn total<'a>(tenant: &'a Value, field: &str) -> &'a Value {
    tenant["all_members"].get(field).unwrap_or(&tenant[field])
}

/// The first member that reports a problem of this kind, and the problem.
fn reported<'a>(tenant: &'a Value, field: &str) -> Option<(&'a str, &'a str)> {
    let (member, problem) = tenant["all_members"][field].as_object()?.iter().next()?;
    Some((member, text(problem)))
}

fn state(tenant: &Value) -> String {
    match text(&tenant["state"]) {
        "serving" => {}
        "deleted" => return format!("deleted, kept until {}", time::show(number(&tenant["until_ms"]))),
        other => return other.to_owned(),
    }
    let backup_trouble = reported(tenant, "backup_troubles").map(|(_, why)| why).or(tenant["backup_trouble"].as_str());
    if let Some(trouble) = tenant["trouble"].as_str() {
        format!("not served by this member: {trouble}")
    } else if tenant["full"] == true {
        "full: writes are rejected until 10% of the quota is free".to_owned()
    } else if let Some((member, trouble)) = reported(tenant, "troubles") {
        format!("not served by {member}: {trouble}")
    } else if let Some(trouble) = backup_trouble {
        format!("serving, but its last backup failed: {trouble}")
    } else if *total(tenant, "moving") == true {
        "moving".to_owned()
    } else if *total(tenant, "open") == true {
        "open".to_owned()
    } else {
        "dormant".to_owned()
    }
}

/// Members count requests over ten seconds.
fn request_rate(tenant: &Value) -> String {
    format!("{:.1}", number(total(tenant, "recent_requests")) as f64 / 10.0)
}

fn last_backup(tenant: &Value) -> String {
    let backup = total(tenant, "backup");
    match (backup["taken_ms"].as_u64(), backup["lag_ms"].as_u64()) {
        (Some(taken), Some(0)) => format!("{} (current)", time::show(taken)),
        (Some(taken), Some(_)) => format!("{} (changed since)", time::show(taken)),
        (None, Some(_)) => "none found".to_owned(),
        (_, None) => "-".to_owned(),
    }
}

fn leader(tenant: &Value) -> &str {
    tenant["leader"].as_str().unwrap_or("none")
}

const TITLES: [&str; 6] = ["name", "id", "state", "leader", "revision", "size"];

fn row(tenant: &Value) -> Vec<String> {
    let name = text(&tenant["name"]);
    let id = text(&tenant["id"]);
    let size = gotext::size(number(&tenant["bytes"]));
    vec![name.into(), id.into(), state(tenant), leader(tenant).into(), tenant["revision"].to_string(), size]
}

/// A row for each tenant. Scripts depend on these columns.
pub fn table(tenants: &[Value]) -> Table {
    Table::new(&TITLES, tenants.iter().map(row).collect())
}

/// The same with more columns, for people.
pub fn wide_table(tenants: &[Value]) -> Table {
    let wide_row = |tenant: &Value| {
        let quota = Some(number(&tenant["quota_bytes"])).filter(|quota| *quota > 0);
        let mut cells = row(tenant);
        cells.extend([quota.map_or_else(|| "none".to_owned(), exact_size), request_rate(tenant), last_backup(tenant)]);
        cells
    };
    let titles = [&TITLES[..], &["quota", "requests/s", "last full backup"]].concat();
    Table::new(&titles, tenants.iter().map(wide_row).collect())
}

/// The lines about what the tenant has been doing.
fn activity(tenant: &Value) -> Vec<(&'static str, String)> {
    let throttled = number(total(tenant, "delayed_requests"));
    let Some(missing) = tenant["all_members"]["missing_members"].as_array() else {
        return vec![("throttled", format!("{throttled} requests on this member since it started"))];
    };
    let members = if missing.is_empty() { "all members" } else { "the responding members" };
    let has_backups = number(&tenant["backup_interval_ms"]) > 0 || total(tenant, "backup").is_object();
    vec![
        ("traffic", format!("{} requests per second on {members}", request_rate(tenant))),
        ("throttled", format!("{throttled} requests on {members} since they started")),
        ("last full backup", if has_backups { last_backup(tenant) } else { "no scheduled backups".to_owned() }),
    ]
}

/// Everything about a tenant, and how to reach it.
pub fn whole(tenant: &Value) -> String {
    let (name, limits) = (text(&tenant["name"]), &tenant["limits"]);
    let limit = |key: &str, show: fn(u64) -> String| match limits[key].as_u64() {
        None => format!("the members' --quota-backend-bytes ({})", exact_size(number(&tenant["quota_bytes"]))),
        Some(0) => "no limit".to_owned(),
        Some(most) => show(most),
    };
    let admits = Some(joined(&tenant["admits"])).filter(|admits| !admits.is_empty());
    let mut lines = vec![
        ("tenant", format!("{name} (ID {})", text(&tenant["id"]))),
        ("state", state(tenant)),
        ("leader", leader(tenant).to_owned()),
        ("data", format!("{} at revision {}", gotext::size(number(&tenant["bytes"])), tenant["revision"])),
        ("quota", limit("quota_bytes", exact_size)),
        ("requests/second", limit("requests_per_second", |most| most.to_string())),
        ("bytes/second", limit("bytes_per_second", exact_size)),
        ("CPU", limit("cpu_percent", |most| format!("{most}% of one core"))),
        ("watches", limit("watches", |most| most.to_string())),
    ];
    lines.extend(activity(tenant));
    lines.push(("admits", admits.unwrap_or_else(|| "no other tenant".to_owned())));
    lines.iter().map(|(title, value)| format!("{title:<18} {value}\n")).collect::<String>()
        + &certificates(tenant)
        + &access(tenant)
}

/// The lines about certificates, if the tenant has bindings or rejects old certificates.
fn certificates(tenant: &Value) -> String {
    let mut out = String::new();
    let describe = |(name, since_ms): (&String, &Value)| match number(since_ms) {
        0 => name.clone(),
        since_ms => format!("{name} (if issued after {})", time::show(since_ms)),
    };
    let names = tenant["certificate_names_since_ms"].as_object().into_iter().flatten();
    let names = names.map(describe).collect::<Vec<_>>().join(", ");
    if !names.is_empty() {
        let _ = writeln!(out, "{:<18} {names}", "bound names");
    }
    let since_ms = number(&tenant["certificates_since_ms"]);
    if since_ms > 0 {
        let _ = writeln!(out, "{:<18} must be issued after {}", "certificates", time::show(since_ms));
    }
    out
}

fn access(tenant: &Value) -> String {
    let name = text(&tenant["name"]);
    let [certificate, host, port] =
        ["by_certificate", "by_name", "by_port"].map(|way| joined(&tenant["endpoints"][way]));
    let mut out = "\nClients can connect:\n".to_owned();
    let bound = tenant["certificate_names"].as_array().into_iter().flatten();
    let common_names = [&tenant["certificate"]].into_iter().chain(bound).map(text).collect::<Vec<_>>().join(" or ");
    let ways = [
        (format!("with a client certificate whose common name is {common_names}"), &certificate),
        ("by host name, if these names resolve to the members".to_owned(), &host),
        ("on the tenant's dedicated port".to_owned(), &port),
    ];
    for (way, urls) in ways.iter().filter(|(_, urls)| !urls.is_empty()) {
        let _ = writeln!(out, "  {way}\n    {urls}");
    }
    let _ = writeln!(out, "  with the command-line client\n    kontiki ctl --tenant {name}");
    // The port is the one way that needs neither names nor certificates, so it cannot lead to the default tenant by mistake.
    let Some(urls) = [&port, &certificate, &host].into_iter().find(|urls| !urls.is_empty()) else {
        return out
            + &format!(
                "\nOther clients need a client certificate, a host name or a dedicated port. To assign a port, run \
                 `kontiki tenant set {name} --port`.\n"
            );
    };
    let _ = writeln!(out, "\nFlags for kube-apiserver:\n  --etcd-servers={urls}");
    if urls.starts_with("https:") {
        let _ = writeln!(out, "  --etcd-cafile=ca.crt --etcd-certfile=client.crt --etcd-keyfile=client.key");
        let _ = writeln!(
            out,
            "client.crt must have the common name {common_names}, and the members must run with --client-cert-auth. In a cluster \
             from `kontiki init`, create it with `kontiki cert issue tenant {name}`."
        );
    }
    out
}

/// Says so if a tenant has no room, as after a restore with the default quota.
pub fn warn_of_quota(tenant: &Value) {
    let (bytes, quota) = (number(&tenant["bytes"]), number(&tenant["quota_bytes"]));
    if tenant["state"] == "serving" && quota > 0 && bytes >= quota - quota / 10 {
        let name = text(&tenant["name"]);
        let size = gotext::size(bytes);
        let quota = exact_size(quota);
        eprintln!(
            "WARNING: the tenant holds {size} of data, and rejects writes above its quota of {quota}. Raise the \
             quota with `kontiki tenant set {name} --quota SIZE`"
        );
    }
}

/// After a request that has added bindings, names the members that do not enforce them.
pub fn warn_of_lenient_members(tenant: &Value) {
    warn_of_bindings(tenant, false);
}

/// The same. For a new tenant, [`warnings`] names the members that did not answer.
pub fn warn_of_bindings(tenant: &Value, is_new: bool) {
    let lenient = joined(&tenant["members_without_strict_identity"]);
    if !lenient.is_empty() {
        eprintln!(
            "WARNING: certificate bindings require strict identity mode, which is off on {lenient}. A bound \
             certificate can act as an administrator there, and access every tenant. Start every member with \
             --admin-cert-cn"
        );
    }
    if let Some(warning) = unknown_mode_warning(tenant).filter(|_| !is_new) {
        eprintln!("{warning}");
    }
}

/// A member that did not answer may run without strict identity mode.
fn unknown_mode_warning(tenant: &Value) -> Option<String> {
    let unknown = joined(&tenant["members_with_unknown_identity_mode"]);
    (!unknown.is_empty()).then(|| {
        format!(
            "WARNING: cannot check strict identity mode on {unknown}, which did not respond. Without that mode, a \
             member does not isolate tenants. Make sure that every member starts with --admin-cert-cn"
        )
    })
}

/// What an operator should know about a new tenant.
pub fn warnings(tenant: &Value) -> Vec<String> {
    if tenant["certificates_checked"] != true {
        let problem = if tenant["default_has_auth"] == true {
            "do not require client certificates, so any client can read and administer this tenant until you enable \
             authentication in it"
        } else {
            "require neither client certificates nor passwords, so any tenant's clients can access and delete every \
             other tenant"
        };
        return vec![format!(
            "WARNING: the members {problem}. If the tenants do not trust each other, start the members with \
             --client-cert-auth and --admin-cert-cn"
        )];
    }
    let mut warnings = Vec::new();
    // Members of earlier releases omit the field, and have no strict identity mode.
    let lenient = match &tenant["members_without_strict_identity"] {
        Value::Null => "the members".to_owned(),
        names => joined(names),
    };
    if !lenient.is_empty() {
        warnings.push(format!(
            "WARNING: strict identity mode is off on {lenient}, so any certificate from the client CA that does not \
             belong to a tenant can read and administer this tenant. List the administrators with --admin-cert-cn on \
             every member"
        ));
    }
    warnings.extend(unknown_mode_warning(tenant));
    if tenant["name_reused"] == true && tenant["certificates_since_ms"] == 0 {
        let name = text(&tenant["name"]);
        warnings.push(format!(
            "WARNING: an earlier tenant had the same name, and its certificates are valid for this tenant. To reject \
             them, run `kontiki tenant set {name} --certificates-since now`"
        ));
    }
    warnings
}
