//! `kontiki doctor`: examines a machine and a cluster, and reports what to do, the most urgent thing first.
//!
//! [`look`] collects facts, with a time limit on everything. [`checks`] turns them into findings and is a pure
//! function. [`bundle`] writes the result into an archive for a bug report. A sharded store goes to a [`Specialist`].

mod args;
mod bundle;
mod checks;

mod look;

use std::io::{IsTerminal as _, stdout};
use std::process::ExitCode;

use clap::{Args as _, Command};

pub use args::DoctorArgs;

use self::checks::Audience;
use kontiki_cli::doctor::finding::Found;
use kontiki_cli::doctor::{Referral, Specialist, report, words};
use kontiki_cli::output::print;
use kontiki_etcd_client::settings::Settings;
use kontiki_etcd_client::trouble::Cause;
use kontiki_etcd_client::{Address, Context, variables};
use kontiki_health::Product;
use kontiki_tls::ConnectorFiles;

/// The exit code if the doctor itself could not do its work.
const FAILED: u8 = 2;

/// Runs the command.
pub fn run(args: DoctorArgs, specialist: Specialist) -> ExitCode {
    let outcome = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the async runtime: {error}"))
        .and_then(|runtime| {
            let outcome = runtime.block_on(examine(args, specialist));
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
async fn examine(args: DoctorArgs, specialist: Specialist) -> Result<bool, String> {
    let DoctorArgs { mut settings, options, has_endpoints } = args;
    let is_json = match settings.write_out.as_str() {
        "simple" => false,
        "json" => true,
        other => {
            return Err(format!("--write-out {other}: `kontiki doctor` supports only the simple and json formats"));
        }
    };
    let path = |path: &Option<String>| path.as_ref().map(Into::into);
    let (ca_file, cert_file, key_file) =
        (path(&settings.tls.cacert), path(&settings.tls.cert), path(&settings.tls.key));
    let mut referral = Referral {
        endpoints: if has_endpoints { settings.endpoints.clone() } else { Vec::new() },
        tls: ConnectorFiles { ca_file, cert_file, key_file, ..ConnectorFiles::default() },
        config_file: options.config_file.clone(),
        data_dir: options.data_dir.clone(),
        machine_only: options.machine_only,
        timeout: settings.command_timeout,
        slow_sync: options.slow_sync,
    };
    let refer = async |referral| {
        let mut found = (specialist.examine)(referral).await?;
        found.conclude(Product::Sharded, &options.ignore);
        show(&found, is_json)?;
        match options.bundle {
            Some(_) => {
                Err("--bundle supports only the etcd store. For a sharded cluster, attach the output of `kontiki \
                     ranges -w json` to your bug report. Note that this output contains the start key of each range"
                    .to_owned())
            }
            None => Ok(found.findings.is_empty()),
        }
    };
    if options.store.as_deref() == Some("sharded") || (specialist.recognises)(&referral) {
        return refer(referral).await;
    }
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
    let mut answers = seen.cluster.iter().flat_map(|cluster| &cluster.facts.answers);
    if answers.clone().all(|answer| answer.status.is_err())
        && answers.any(|answer| answer.status.as_ref().is_err_and(|why| why.cause == Cause::ShardedStore))
    {
        referral.endpoints.clone_from(&context.settings.endpoints);
        return refer(referral).await;
    }
    let found = checks::all(&seen, &context.settings, &options, Audience::Operator);
    show(&found, is_json)?;
    if let Some(bundle) = bundle {
        let written = bundle.write(&seen, &context.settings, &options)?;
        eprintln!("{}", words::printable(&written));
    }
    Ok(found.findings.is_empty())
}

fn show(found: &Found, is_json: bool) -> Result<(), String> {
    let has_colours = stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    print(if is_json { format!("{}\n", report::json(found)) } else { report::text(found, has_colours) }.as_bytes())
}
