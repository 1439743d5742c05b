//! The subcommands of `kontiki bench`: one for each operation, with its own flags.
//!
//! Every subcommand also accepts the flags of the others, with a warning, because scripts give one set of flags to all.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, ValueEnum as _};
use kontiki_etcd_client::settings::Settings;
use kontiki_lab_load::Operation;

use super::args::BenchArgs;

/// Explains in the help which keys a run writes, so that nobody is surprised.
const LEFT_BEHIND: &str = "\
Which keys are written: every benchmark writes keys that start with --prefix and are numbered from 0 to --keys minus \
1, overwriting any existing keys with the same names. Read-only benchmarks first write the keys if any are missing or \
have values of a different size. The keys are kept for the next run. With --cleanup, the whole key range from the \
first to the last of these keys is deleted at the end, even if the run is interrupted.

The load is spread over all --endpoints. The report format (--write-out) is simple or json. Ctrl-C stops a run \
early and prints the results so far.";

const OVERVIEW: &str = "The subcommands from put to kubernetes benchmark a running cluster (the etcd store or etcd itself) \
                        and write keys under bench/. To list the flags of a subcommand, run for example `kontiki bench \
                        put --help`.";

/// The flags of all operations with etcd's API, besides those of the connection.
const LOAD: &str = "clients connections seconds total warmup rate arrivals keys key_size value_size sequential random seed \
                    target_leader prefix cleanup progress hgrm disk pids";

/// The flags of an operation, besides those of the connection.
fn own_flags(operation: Operation) -> impl Iterator<Item = &'static str> {
    let lists = match operation {
        Operation::Put | Operation::Get | Operation::Sget | Operation::Cas | Operation::Lease => [LOAD, ""],
        Operation::Range | Operation::List => [LOAD, "limit"],
        Operation::Mixed => [LOAD, "reads"],
        Operation::Watch => [LOAD, "watchers"],
        Operation::Kubernetes => ["nodes compaction_interval", "seconds connections prefix cleanup pids"],
        Operation::Groups => {
            ["groups idle active transfers restart splits fault away one_leader", "clients seconds value_size"]
        }
        Operation::Shards => ["running splits keys prefix", "clients seconds value_size"],
        Operation::ShardFaults => ["seed progress", "seconds"],
        Operation::Tenants => ["tenants live control_planes only etcd", "seconds"],
    };
    lists.into_iter().flat_map(str::split_whitespace)
}

/// The help of a flag that has another meaning or default for this operation.
fn own_help(operation: Operation, flag: &str) -> Option<&'static str> {
    Some(match (operation, flag) {
        (Operation::Groups, "seconds") => "Duration of the write phase, in seconds [default: 10]",
        (Operation::Kubernetes, "seconds") => "Duration of the load, in seconds [default: four compaction intervals]",
        (Operation::Kubernetes, "connections") => "Number of connections, spread over the endpoints [default: 8]",
        (Operation::Shards, "seconds") => "Duration of each phase, in seconds [default: 5]",
        (Operation::Shards, "splits") => "Number of range splits [default: 10000]",
        (Operation::Shards, "keys") => "Number of rows to scan",
        (Operation::Tenants, "seconds") => "Duration of each phase, in seconds [default: 20]",
        (Operation::ShardFaults, "seconds") => "Duration of the load and fault injection, in seconds [default: 600]",
        (Operation::ShardFaults, "progress") => "Print each fault to standard error",
        _ => return None,
    })
}

/// The command line of `kontiki bench`. The flags must be behind the operation; see [`kontiki_cli::order`].
#[derive(Debug)]
pub struct BenchCommand {
    args: BenchArgs,
    /// The flags that were given, but belong to other operations.
    ignored: Vec<String>,
}

impl BenchCommand {
    /// Warns of flags that have no effect.
    pub fn into_args(self) -> BenchArgs {
        for flag in self.ignored {
            eprintln!("WARNING: --{flag} has no effect on this operation");
        }
        self.args
    }
}

/// The flags of all operations, without those of the connection.
fn all_flags() -> Vec<Arg> {
    let flags = BenchArgs::augment_args(Command::new("bench"));
    flags.get_arguments().filter(|flag| !flag.is_global_set()).cloned().collect()
}

impl Args for BenchCommand {
    fn augment_args(bench: Command) -> Command {
        let flags = all_flags();
        let subcommand = |operation: &Operation| {
            let named = operation.to_possible_value().expect("no operation is skipped");
            let own = own_flags(*operation).filter_map(|id| flags.iter().find(|flag| flag.get_id() == id));
            let own = own.map(|flag| match own_help(*operation, flag.get_id().as_str()) {
                Some(help) => flag.clone().help(help),
                None => flag.clone(),
            });
            let command =
                Command::new(named.get_name().to_owned()).about(named.get_help().cloned().unwrap_or_default());
            let writes_keys = own_flags(*operation).any(|id| id == "key_size");
            if writes_keys { command.args(own).after_help(LEFT_BEHIND) } else { command.args(own) }
        };
        let subcommands: Vec<Command> = Operation::value_variants().iter().map(subcommand).collect();
        // A global flag goes to each subcommand that does not have it itself.
        let about = bench.get_about().cloned().unwrap_or_default();
        let bench = Settings::augment_args(bench).about(about).long_about(None);
        let bench = bench.args(flags.into_iter().map(|flag| flag.global(true).hide(true)));
        bench.subcommands(subcommands).subcommand_required(true).arg_required_else_help(true).after_help(OVERVIEW)
    }

    fn augment_args_for_update(bench: Command) -> Command {
        BenchCommand::augment_args(bench)
    }
}

impl FromArgMatches for BenchCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<BenchCommand, clap::Error> {
        let (name, matches) = matches.subcommand().expect("a subcommand is required");
        let operation = Operation::from_str(name, false).expect("the subcommands are the operations");
        let is_ignored = |flag: &Arg| {
            let id = flag.get_id().as_str();
            matches.value_source(id) == Some(ValueSource::CommandLine) && own_flags(operation).all(|own| own != id)
        };
        let ignored = all_flags().into_iter().filter(is_ignored).filter_map(|flag| flag.get_long().map(str::to_owned));
        Ok(BenchCommand {
            args: BenchArgs { operation, ..BenchArgs::from_arg_matches(matches)? },
            ignored: ignored.collect(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = BenchCommand::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
pub fn parse(line: &str) -> Result<BenchArgs, clap::Error> {
    tests::parse(line).map(|command| command.args)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeSet;

    use super::*;

    pub fn parse(line: &str) -> Result<BenchCommand, clap::Error> {
        let program = Command::new("kontiki").subcommand(BenchCommand::augment_args(Command::new("bench")));
        let words = ["kontiki", "bench"].into_iter().chain(line.split(' ')).map(Into::into).collect();
        let words = kontiki_cli::order::arrange(words, &program, &["bench"]);
        BenchCommand::from_arg_matches(program.try_get_matches_from(words)?.subcommand().unwrap().1)
    }

    #[test]
    fn every_flag_belongs_to_an_operation() {
        let owned: BTreeSet<&str> = Operation::value_variants().iter().copied().flat_map(own_flags).collect();
        let flags = all_flags();
        assert_eq!(owned, flags.iter().map(|flag| flag.get_id().as_str()).collect());
    }

    #[test]
    fn the_help_of_an_operation_has_only_its_flags() {
        let (put, groups) =
            (parse("put --help").unwrap_err().to_string(), parse("groups --help").unwrap_err().to_string());
        assert!(put.contains("--rate <") && put.contains("--endpoints <") && !put.contains("--idle"), "{put}");
        assert!(groups.contains("--idle <") && !groups.contains("--rate"), "{groups}");
    }

    #[test]
    fn flags_may_be_anywhere_and_of_any_operation() {
        let BenchCommand { args, ignored } =
            parse("--rate 5 --cleanup --prefix get --endpoints a:1 sget --arrivals poisson --limit 7 -w json").unwrap();
        assert_eq!((args.operation, args.rate, args.cleanup, args.limit), (Operation::Sget, Some(5.0), true, 7));
        assert_eq!((args.prefix.as_str(), args.settings.endpoints), ("get", vec!["a:1".to_owned()]));
        assert_eq!(ignored, ["limit"]);
        assert_eq!(parse("shard-faults").unwrap().args.clients, 64);
    }
}
