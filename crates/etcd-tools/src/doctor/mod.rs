//! `kontiki doctor`: examines a machine and a cluster, and reports what to do, the most urgent thing first.
//!
//! [`look`] collects facts, with a time limit on everything. [`checks`] turns them into [`finding`]s and is a pure
//! function. [`report`] prints the result, and [`bundle`] writes it into an archive for a bug report.

mod args;
mod bundle;
mod checks;
mod finding;
mod look;
mod report;
mod words;

use std::io::{IsTerminal as _, stdout};
use std::process::ExitCode;

use clap::{Args as _, Command};

pub use args::DoctorArgs;

use self::checks::Audience;
use kontiki_cli::output::print;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_client::{Address, Context, variables};

/// The exit code if the doctor itself could not do its work.
const FAILED: u8 = 2;

/// Runs the command.
pub fn run(args: DoctorArgs) -> ExitCode {
    let outcome = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the program's threads: {error}"))
        .and_then(|runtime| {
            let outcome = runtime.block_on(examine(args));
            runtime.shutdown_background(); // a thread may still wait for a disk or a name server
            outcome
        });
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(problem) => {
            eprintln!("Error: {}", words::printable(&problem));
            ExitCode::from(FAILED)
        }
    }
}

/// Returns true if nothing was found.
async fn examine(args: DoctorArgs) -> Result<bool, String> {
    let DoctorArgs { mut settings, options, has_endpoints } = args;
    let is_json = match settings.write_out.as_str() {
        "simple" => false,
        "json" => true,
        other => return Err(format!("--write-out {other}: the doctor's report is printed as simple or json")),
    };
    let config = look::config::read(&options)?;
    if let Some(Ok(config)) = &config {
        look::config::complete(&mut settings, config, has_endpoints);
    }
    if !options.machine_only {
        for warning in variables::warnings(variables::environment(), &Settings::augment_args(Command::new("doctor"))) {
            eprintln!("WARNING: {}", words::printable(&warning));
        }
        settings.discover().await.map_err(|failure| failure.in_one_line())?;
    }
    let context = Context::offline(settings);
    for endpoint in &context.settings.endpoints {
        Address::parse(endpoint).map_err(|problem| format!("--endpoints: {problem}"))?;
    }
    let bundle = options.bundle.as_deref().map(|path| bundle::Bundle::prepare(path, options.log_file.as_deref()));
    let bundle = bundle.transpose()?;

    let seen = look::everything(&context, &options, config).await;
    let found = checks::all(&seen, &context.settings, &options, Audience::Operator);
    let text = if is_json {
        format!("{}\n", report::json(&found))
    } else {
        report::text(&found, stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none())
    };
    print(text.as_bytes())?;
    if let Some(bundle) = bundle {
        let written = bundle.write(&seen, &context.settings, &options)?;
        eprintln!("{}", words::printable(&written));
    }
    Ok(found.findings.is_empty())
}
