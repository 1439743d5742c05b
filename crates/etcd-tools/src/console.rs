//! `kontiki console`: opens the console of either store in a browser that has no client certificate.
//!
//! The command listens on the loopback interface, and [relays](relay) the browser's requests with the administrator's certificate.
//! Other local users and web sites can reach that port too, so every URL begins with a secret. A cookie would not do, because
//! browsers send it to all ports of a host.

mod relay;

use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kontiki_cli::output::print_text;
use kontiki_cli::process::Signals;
use kontiki_cli::{Failure, browser};
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::Settings;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;

use self::relay::Relay;
use crate::runtime::runtime;

/// The pause after a failure to accept a connection, which is usually a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The command line of `kontiki console`.
#[derive(Args, Debug)]
#[command(mut_arg("tenant", |flag| flag.hide(true)))]
pub struct ConsoleArgs {
    /// Local port to listen on [default: any free port]
    #[arg(long, value_name = "NUMBER")]
    port: Option<u16>,
    /// Only print the URL, and do not open a browser
    #[arg(long)]
    no_open: bool,
    #[command(flatten)]
    settings: Settings,
}

pub fn run(args: ConsoleArgs) -> ExitCode {
    let outcome = runtime().and_then(|runtime| runtime.block_on(serve(args)));
    outcome.map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}

async fn serve(ConsoleArgs { port, no_open, mut settings }: ConsoleArgs) -> Result<(), Failure> {
    settings.refuse_tenant()?;
    if settings.login.given().is_some() || settings.login.auth_jwt_token.is_some() {
        eprintln!(
            "WARNING: this command ignores the credentials that you specified. The console prompts you to log in when \
             necessary"
        );
    }
    settings.discover().await?;
    let mut random = [0; 24];
    getrandom::fill(&mut random).map_err(|error| Failure::io(format!("cannot get random numbers: {error}")))?;
    let secret = URL_SAFE_NO_PAD.encode(random);
    let relay = Arc::new(Relay::new(&Context::new(settings)?, &secret)?);
    relay.check().await?;

    let cannot_listen = |error| Failure::io(format!("cannot listen on the loopback interface: {error}"));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.unwrap_or(0))).await.map_err(cannot_listen)?;
    let url = format!("http://{}/{secret}/ui/", listener.local_addr().map_err(cannot_listen)?);
    let mut signals = Signals::listen().map_err(Failure::caused_by)?;
    print_text(&format!(
        "Console: {url}\nAnyone on this machine who has this URL can act as you. Press Ctrl-C to stop.\n"
    ))?;
    let _redirect = if no_open { None } else { open_in_browser(&url) };
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = signals.next() => return Ok(()),
        };
        let Ok((socket, _)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let relay = Arc::clone(&relay);
        let service = service_fn(move |request| Arc::clone(&relay).respond(request));
        // The timer closes connections that send no request. An error concerns only this connection.
        tokio::spawn(http1::Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service));
    }
}

/// Every local user can see the arguments of the browser, so it gets a private file that leads to the URL.
fn open_in_browser(url: &str) -> Option<NamedTempFile> {
    let mut file = tempfile::Builder::new().prefix("kontiki-console-").suffix(".html").tempfile().ok()?;
    write!(file, r#"<!doctype html><meta http-equiv="refresh" content="0;url={url}"><title>Kontiki</title>"#).ok()?;
    browser::open(file.path().to_str()?);
    Some(file)
}
