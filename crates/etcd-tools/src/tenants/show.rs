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

fn state(tenant: &Value) -> String {
    let until = || time::show(number(&tenant["until_ms"]));
    match (text(&tenant["state"]), tenant["trouble"].as_str()) {
        ("deleted", _) => format!("deleted, kept until {}", until()),
        ("serving", Some(trouble)) => format!("not served by this member: {trouble}"),
        ("serving", None) if tenant["full"] == true => {
            "full: writes are rejected until 10% of the quota is free".to_owned()
        }
        ("serving", None) if tenant["backup_trouble"].is_string() => {
            format!("serving, but its last backup failed: {}", text(&tenant["backup_trouble"]))
        }
        ("serving", None) if tenant["moving"] == true => "moving".to_owned(),
        ("serving", None) if tenant["open"] == true => "open".to_owned(),
        ("serving", None) => "dormant".to_owned(),
        (other, _) => other.to_owned(),
    }
}

fn leader(tenant: &Value) -> &str {
    tenant["leader"].as_str().unwrap_or("none")
}

/// A row for each tenant.
pub fn table(tenants: &[Value]) -> Table {
    let row = |tenant: &Value| {
        let (name, id, size) = (text(&tenant["name"]), text(&tenant["id"]), gotext::size(number(&tenant["bytes"])));
        vec![name.into(), id.into(), state(tenant), leader(tenant).into(), tenant["revision"].to_string(), size]
    };
    Table::new(&["name", "id", "state", "leader", "revision", "size"], tenants.iter().map(row).collect())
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
    let lines = [
        ("tenant", format!("{name} (ID {})", text(&tenant["id"]))),
        ("state", state(tenant)),
        ("leader", leader(tenant).to_owned()),
        ("data", format!("{} at revision {}", gotext::size(number(&tenant["bytes"])), tenant["revision"])),
        ("quota", limit("quota_bytes", exact_size)),
        ("requests/second", limit("requests_per_second", |most| most.to_string())),
        ("bytes/second", limit("bytes_per_second", exact_size)),
        ("CPU", limit("cpu_percent", |most| format!("{most}% of one core"))),
        ("watches", limit("watches", |most| most.to_string())),
        ("throttled", format!("{} requests on this member since it started", number(&tenant["delayed_requests"]))),
        ("admits", admits.unwrap_or_else(|| "no other tenant".to_owned())),
    ];
    lines.map(|(title, value)| format!("{title:<18} {value}\n")).concat() + &access(tenant)
}

fn access(tenant: &Value) -> String {
    let name = text(&tenant["name"]);
    let [certificate, host, port] =
        ["by_certificate", "by_name", "by_port"].map(|way| joined(&tenant["endpoints"][way]));
    let mut out = "\nClients can connect:\n".to_owned();
    let ways = [
        (format!("with a client certificate whose common name is {}", text(&tenant["certificate"])), &certificate),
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
        let _ = writeln!(out, "  --etcd-cafile=ca.crt --etcd-certfile={name}.crt --etcd-keyfile={name}.key");
        let _ = writeln!(
            out,
            "{name}.crt must have the common name {}, and the members must run with --client-cert-auth.",
            text(&tenant["certificate"])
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

/// What an operator should know about a new tenant.
pub fn warning(tenant: &Value) -> Option<&'static str> {
    (tenant["certificates_checked"] != true && tenant["default_has_auth"] != true).then_some(
        "WARNING: the members require neither client certificates nor passwords, so any tenant's clients can access \
         and delete every other tenant. If the tenants do not trust each other, start the members with \
         --client-cert-auth",
    )
}
