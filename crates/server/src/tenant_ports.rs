//! Listens on the ports of tenants, as the directory says.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kontiki_rpc_server::{ListenSocket, Listener, OpenConnections, Serving, Settings};
use kontiki_store::tenants::Host;

use crate::arrival::ListenerKind;
use crate::endpoint::Endpoint;
use crate::identity::Identifier;
use crate::shared::Server;
use crate::tenant_connections::TenantConnections;

/// How often a port is tried again that cannot be opened, and the tenants are looked at for the status.
const AGAIN: Duration = Duration::from_secs(2);

/// How the ports of tenants are opened: like the member's own.
pub(crate) struct Ports {
    pub range: Option<RangeInclusive<u16>>,
    /// Each address of the member, with a listener that has its settings for TLS.
    models: BTreeMap<IpAddr, Box<dyn Fn(TcpListener) -> Listener + Send + Sync>>,
    pub settings: Settings,
    pub open: Arc<OpenConnections>,
    pub connections: Arc<TenantConnections>,
}

impl Ports {
    pub fn new(
        range: Option<RangeInclusive<u16>>,
        listeners: &[Listener],
        settings: Settings,
        connections: TenantConnections,
    ) -> Ports {
        let connections = Arc::new(connections);
        let mut ports = Ports { range, models: BTreeMap::new(), settings, open: Arc::default(), connections };
        // If an address has ports with and without TLS, tenants get TLS.
        for listener in listeners {
            let ListenSocket::Tcp(socket) = &listener.socket else { continue };
            let (Ok(address), tls) = (socket.local_addr(), listener.tls.clone()) else { continue };
            if tls.is_some() || !ports.models.contains_key(&address.ip()) {
                let model = move |socket| Listener { socket: ListenSocket::Tcp(socket), tls: tls.clone() };
                ports.models.insert(address.ip(), Box::new(model));
            }
        }
        ports
    }

    fn listen(&self, server: &Arc<Server>, port: u16, id: u64) -> io::Result<Serving> {
        let mut serving = Serving::default();
        for (address, model) in &self.models {
            let listener = model(TcpListener::bind(SocketAddr::new(*address, port))?);
            let (server, connections) = (Arc::clone(server), Arc::clone(&self.connections));
            let kind = ListenerKind::Clients;
            let identifier = Identifier::new(&server, kind);
            let endpoint = Box::new(Endpoint { server, identifier, kind, tenant: Some(id), connections });
            serving.listen(listener, self.settings, Arc::clone(&self.open), endpoint)?;
        }
        Ok(serving)
    }

    /// Runs for as long as the server. It also keeps what the member's status says about tenants.
    pub async fn follow(self, server: Arc<Server>) {
        let Some(tenants) = server.store.tenants() else { return };
        let host = tenants.until_running().await;
        while let Err(error) = host.announce_ports(self.range.clone()).await {
            tracing::debug!(%error, "cannot publish this member's --tenant-ports range to the cluster; retrying");
            update_status(&server, &host); // the directory may be damaged
            tokio::time::sleep(AGAIN / 10).await;
        }
        let mut changes = host.changes();
        let mut next_look = tokio::time::Instant::now();
        let (mut listening, mut failed) = (BTreeMap::<(u16, u64), Serving>::new(), BTreeMap::<u64, String>::new());
        loop {
            changes.borrow_and_update();
            let (mut wanted, mut failing) = (BTreeSet::new(), BTreeMap::new());
            for (position, id) in host.ports() {
                match host.port_number(position) {
                    Some(port) => _ = wanted.insert((port, id)),
                    None => drop(
                        failing
                            .insert(id, "the tenant's port is outside this member's --tenant-ports range".to_owned()),
                    ),
                }
            }
            // A port that goes to another tenant must be closed before it is opened again.
            let gone: Vec<(u16, u64)> = listening.keys().filter(|key| !wanted.contains(key)).copied().collect();
            for serving in gone.iter().filter_map(|key| listening.remove(key)) {
                serving.end(Duration::ZERO).await;
            }
            for key @ (port, id) in wanted {
                if listening.contains_key(&key) {
                    continue;
                }
                match self.listen(&server, port, id) {
                    Ok(serving) => drop(listening.insert(key, serving)),
                    Err(error) => {
                        if !failed.contains_key(&id) {
                            tracing::error!(port, %error, "cannot listen on a tenant's port; retrying");
                        }
                        failing.insert(
                            id,
                            format!(
                                "cannot listen on the tenant's port {port} ({error}): free the port, or assign another \
                                 with `kontiki tenant set --port`"
                            ),
                        );
                    }
                }
            }
            for id in failed.keys().chain(failing.keys()) {
                host.note_port(*id, failing.get(id).cloned());
            }
            failed = failing;
            if tokio::time::Instant::now() >= next_look {
                let began = tokio::time::Instant::now();
                update_status(&server, &host);
                // Many dormant tenants must not keep the member busy.
                next_look = began + (1_000 * began.elapsed()).clamp(AGAIN, 5 * AGAIN);
            }
            drop(tokio::time::timeout_at(next_look, changes.changed()).await);
        }
    }
}

fn update_status(server: &Server, host: &Host) {
    let next = server.tenant_status.borrow().next(host);
    server.tenant_status.send_replace(next);
}
