//! `kontiki man`: writes a manual page for each command. The pages are made from the same definitions as `--help`.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Command;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, italic, roman};
use kontiki_cli::version;
use kontiki_etcd_member::flags::help;

/// The arguments of `kontiki man`.
#[derive(clap::Args)]
pub struct ManArgs {
    /// Output directory, such as /usr/local/share/man/man1. It is created if it does not exist
    #[arg(value_name = "DIR", value_hint = clap::ValueHint::DirPath)]
    directory: PathBuf,
}

/// Writes the pages of `program` and of all its commands.
pub fn run(args: &ManArgs, program: Command) -> ExitCode {
    match write(args, program) {
        Ok(count) => {
            eprintln!("wrote {count} man pages to {}", args.directory.display());
            ExitCode::SUCCESS
        }
        Err(problem) => {
            eprintln!("kontiki: {problem}. Choose a writable directory");
            ExitCode::FAILURE
        }
    }
}

fn write(args: &ManArgs, program: Command) -> Result<usize, String> {
    let directory = &args.directory;
    std::fs::create_dir_all(directory).map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let (mut waiting, mut count) = (vec![(&program, Vec::new())], 0);
    while let Some((command, above)) = waiting.pop() {
        let path = directory.join(format!("{}.1", name(command)));
        let written = page(command, &above).and_then(|page| std::fs::write(&path, page));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        count += 1;
        let above = [&above[..], &[command]].concat();
        waiting.extend(command.get_subcommands().filter(|next| !next.is_hide_set()).map(|next| (next, above.clone())));
    }
    Ok(count)
}

/// The name of a command's page, such as `kontiki-ctl-get`.
fn name(command: &Command) -> &str {
    command.get_display_name().unwrap_or_else(|| command.get_name())
}

/// The page of one command. `above` are the commands that it is a part of, beginning with the program.
fn page(command: &Command, above: &[&Command]) -> io::Result<Vec<u8>> {
    // Options that a whole family of commands has are described once, on the page of the family.
    let owner = |option: &clap::Arg| {
        let has = |family: &&&Command| {
            family.get_arguments().any(|own| own.is_global_set() && !own.is_hide_set() && own == option)
        };
        above.iter().find(has).map(|family| name(family))
    };
    let usage = command.clone().render_usage().to_string();
    let shown = command.clone().override_usage(usage.trim_start_matches("Usage:").to_owned());
    let shown = shown.mut_args(|option| if owner(&option).is_some() { option.hide(true) } else { option });
    let man = Man::new(shown).title(name(command).to_uppercase()).date("\"\""); // no date, so that builds are repeatable
    let man = man.source(format!("Kontiki {}", version::NUMBER)).manual("Kontiki Manual");

    let (mut page, mut rest) = (Vec::new(), Roff::new());
    man.render_title(&mut page)?;
    Roff::new().control("nh", []).control("ad", ["l"]).to_writer(&mut page)?; // a hyphen would change a flag or a path
    man.render_name_section(&mut page)?;
    if name(command) == "kontiki-server" {
        server(&mut rest);
    } else {
        man.render_synopsis_section(&mut page)?;
        man.render_description_section(&mut page)?;
        man.render_options_section(&mut page)?;
        if let Some(family) = command.get_arguments().find_map(owner) {
            let sentence = [roman("The options of "), bold(family), roman("(1) also apply.")];
            Roff::new().control("PP", []).text(sentence).to_writer(&mut page)?;
        }
        if command.has_subcommands() {
            man.render_subcommands_section(&mut page)?;
        }
        if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
            let text = text.to_string();
            let examples = text.strip_prefix("Examples:\n");
            rest.control("SH", [if examples.is_some() { "EXAMPLES" } else { "NOTES" }]);
            paragraphs(&mut rest, examples.unwrap_or(&text).split("\n\n"));
        }
    }
    if !above.is_empty() {
        let links = above.iter().enumerate().flat_map(|(index, family)| {
            [bold(name(family)), roman(if index + 1 < above.len() { "(1), " } else { "(1)" })]
        });
        rest.control("SH", ["SEE ALSO"]).text(links.collect::<Vec<_>>());
    }
    rest.to_writer(&mut page)?;
    Ok(page)
}

/// The sections of the server's page. Its flags are not known to clap, but are in a table.
fn server(page: &mut Roff) {
    page.control("SH", ["SYNOPSIS"]).text([bold("kontiki server"), roman(" [FLAGS]")]);
    page.control("SH", ["DESCRIPTION"]);
    paragraphs(page, help::USAGE.split("\n\n").filter(|paragraph| !paragraph.starts_with("Usage:")));
    page.control("SH", ["FLAGS"]);
    for (title, flags) in help::groups() {
        page.control("SS", [*title]);
        for flag in *flags {
            let mut heading = vec![bold(format!("--{}", flag.name))];
            if !help::takes(flag).is_empty() {
                heading.extend([roman(" "), italic(help::takes(flag))]);
            }
            page.control("TP", []).text(heading).text([roman(help::explanation(flag))]);
        }
    }
}

/// Adds paragraphs of a help text. Indented lines are examples or tables, so each of them stays a line of its own.
fn paragraphs<'a>(page: &mut Roff, paragraphs: impl Iterator<Item = &'a str>) {
    for (index, paragraph) in paragraphs.enumerate() {
        if index > 0 {
            page.control("PP", []);
        }
        for line in paragraph.lines() {
            if line.starts_with(' ') {
                page.control("nf", []).text([roman(line)]).control("fi", []);
            } else {
                page.text([roman(line)]);
            }
        }
    }
}
