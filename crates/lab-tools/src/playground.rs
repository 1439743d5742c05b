//! `kontiki playground`: a page on which people can try Raft on simulated clusters. The clusters run in the browser, so
//! this program only has to serve files.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bytes::Bytes;
use clap::Args;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kontiki_cli::process::runtime;
use kontiki_pages::playground::FILES;
use kontiki_pages::{File, find};
use tokio::net::TcpListener;

use kontiki_cli::browser;

/// Used unless another program has it. Links to runs then stay valid.
const PORT: u16 = 2400;
/// Only files of this server, and the WebAssembly module among them. Slides may embed the page in a frame: it holds no
/// credentials and controls nothing outside itself.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; img-src 'self' data: \
                      blob:; connect-src 'self'; base-uri 'none'; form-action 'none'";

/// Arguments and flags of `playground`.
#[derive(Args)]
pub struct PlaygroundArgs {
    /// Write the playground to this directory as a static site instead of serving it
    #[arg(long, value_name = "DIR", conflicts_with_all = ["port", "no_open"])]
    out: Option<PathBuf>,
    /// Port to listen on at 127.0.0.1 [default: 2400, or any free port]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Do not open the page in a browser
    #[arg(long)]
    no_open: bool,
}

/// Runs the command.
pub fn run(args: &PlaygroundArgs) -> ExitCode {
    let done = match &args.out {
        Some(directory) => write(directory).map(|()| {
            println!(
                "Wrote the playground to {}. Serve the directory with a web server; the page does not work when \
                 opened from a file:// URL.",
                directory.display()
            );
        }),
        None => serve(args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("kontiki playground: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Writes all files. Files of others stay as they are.
fn write(directory: &Path) -> Result<(), Box<dyn Error>> {
    let failed =
        |path: &Path, error: io::Error| format!("{}: {error}; pass a writable directory to --out", path.display());
    std::fs::create_dir_all(directory).map_err(|error| failed(directory, error))?;
    let is_ours = directory.join("raft.wasm").exists();
    let is_empty = std::fs::read_dir(directory).map_err(|error| failed(directory, error))?.next().is_none();
    if !is_ours && !is_empty {
        return Err(format!("{} contains other files; choose an empty directory", directory.display()).into());
    }
    for file in FILES {
        let path = directory.join(file.path);
        let parent = path.parent().unwrap_or(directory);
        std::fs::create_dir_all(parent).map_err(|error| failed(parent, error))?;
        std::fs::write(&path, file.bytes).map_err(|error| failed(&path, error))?;
    }
    Ok(())
}

fn serve(args: &PlaygroundArgs) -> Result<(), Box<dyn Error>> {
    runtime()?.block_on(async {
        let bind = |port| TcpListener::bind(("127.0.0.1", port));
        let listener = match args.port {
            Some(port) => bind(port).await.map_err(|error| format!("cannot listen on port {port}: {error}"))?,
            None => match bind(PORT).await {
                Ok(listener) => listener,
                Err(_) => bind(0).await?,
            },
        };
        let url = format!("http://{}/", listener.local_addr()?);
        println!("The playground is at {url}\nPress Ctrl-C to stop the server.");
        if !args.no_open {
            browser::open(&url);
        }
        loop {
            let Ok((stream, _)) = listener.accept().await else { continue };
            let service = service_fn(|request| async move { Ok::<_, Infallible>(respond(&request).map(Full::new)) });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    })
}

fn respond(request: &Request<Incoming>) -> Response<Bytes> {
    match find(FILES, request.uri().path().trim_start_matches('/')) {
        Some(file) => found(file),
        None => {
            let mut response = Response::new(Bytes::from_static(b"404 page not found\n"));
            *response.status_mut() = StatusCode::NOT_FOUND;
            response
        }
    }
}

fn found(file: &'static File) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from_static(file.bytes));
    for (name, value) in [
        (header::CONTENT_TYPE, file.content_type()),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_page_is_written_into_an_empty_directory_and_again() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("new/page");
        write(&out).unwrap();
        std::fs::write(out.join("index.html"), "old").unwrap();
        write(&out).unwrap();
        assert_eq!(std::fs::read(out.join("index.html")).unwrap(), find(FILES, "").unwrap().bytes);
        assert!(out.join("raft.wasm").exists() && out.join("common").is_dir());
    }

    #[test]
    fn files_of_others_are_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("index.html"), "mine").unwrap();
        assert!(write(directory.path()).unwrap_err().to_string().contains("other files"));
        assert_eq!(std::fs::read(directory.path().join("index.html")).unwrap(), b"mine");
    }
}
