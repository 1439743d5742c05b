//! What each kind of listener serves, and with which limits.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Request, Response};
use kontiki_net::{Arrival, Body, Calls, Limits, Service, Settings, calls, open_files_limit};
use tonic::Status;

use crate::arrival::{CommonName, ListenerKind};
use crate::options::ServerOptions;
use crate::shared::Server;
use crate::{call, grpc, web};

/// Files that the member itself needs; connections never use them. The same number as in etcd.
const RESERVED_FILES: usize = 150;

/// The settings for the connections of a listener.
pub(crate) fn connection_settings(options: &ServerOptions, kind: ListenerKind) -> Settings {
    let files = open_files_limit();
    let connections_max = options.limits.connections_max.min(files.saturating_sub(RESERVED_FILES).max(files / 2));
    Settings {
        limits: Limits { connections_max, ..options.limits },
        http1: kind != ListenerKind::Grpc,
        http2: kind != ListenerKind::Metrics,
        tls_wanted: "Client sent an HTTP request to an HTTPS server.",
        // As in etcd. Load balancers forget connections that are idle for longer, often after a minute or a few.
        tcp_keepalive: Duration::from_secs(30),
        // The next request of a proxy must not find a closed connection. The longest time for which one is known to keep
        // it is 4000 seconds, for load balancers at AWS.
        http1_idle: Duration::from_secs(2 * 60 * 60),
        streams_max: options.streams_max,
        stream_window: 1 << 20,
        // A client that cancels calls under load resets a few, an attacker thousands.
        reset_streams_max: 64,
        keepalive_interval: options.keepalive_interval,
        keepalive_timeout: options.keepalive_timeout,
        ping_interval_min: Some(options.keepalive_min),
        // With TLS, etcd serves gRPC through Go's HTTP server, which does not limit pings, unless HTTP has its own port.
        tls_ping_interval_min: (kind == ListenerKind::Grpc).then_some(options.keepalive_min),
    }
}

/// The server behind one listener.
pub(crate) struct Endpoint {
    pub(crate) server: Arc<Server>,
    pub(crate) kind: ListenerKind,
}

impl Service for Endpoint {
    /// As in etcd, the client receives nothing, not even the HTTP/2 settings, until this member can serve it. gRPC
    /// clients then prefer another member.
    fn until_ready(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.server.until_caught_up().await.is_ok() })
    }

    fn calls<'a>(&'a self, arrival: &'a Arrival) -> Box<dyn Calls + 'a> {
        if self.kind == ListenerKind::Http {
            let status = Status::unimplemented("this port does not serve gRPC (--listen-client-http-urls)");
            return calls(move |_, respond| {
                grpc::refuse(respond, &status);
                std::future::ready(())
            });
        }
        let unsent = kontiki_net::grpc::Unsent::default();
        calls(move |mut request, respond| {
            add_name(&mut request, arrival);
            call::serve(&self.server, unsent.clone(), request, respond)
        })
    }

    fn respond<'a>(&'a self, arrival: &'a Arrival, mut request: Request<Body>) -> BoxFuture<'a, Response<Body>> {
        add_name(&mut request, arrival);
        Box::pin(web::respond(&self.server, self.kind, arrival.secure, request))
    }
}

fn add_name<B>(request: &mut Request<B>, arrival: &Arrival) {
    if let Some(name) = &arrival.common_name {
        request.extensions_mut().insert(CommonName(Arc::clone(name)));
    }
}
