// SPDX-License-Identifier: GPL-2.0-only
//! Manual pages and shell completions, made from the command lines themselves.

use std::fs;
use std::io;
use std::path::Path;

use clap::Command;
use clap_complete::env::{Bash, EnvCompleter, Fish, Zsh};
use clap_mangen::Man;

use mosix::{conf, setting};

use crate::cli::Program;
use crate::{
    chpoxctl, migrate, mosctl, mosmon, mosrestore, mosrun, mps, mtop, omdiscd, omsim, openmosix,
    pages, setpe, showmap,
};

/// Write the documentation of all programs below `share`, laid out as in `/usr/share`.
pub fn write_all(share: &Path) -> io::Result<()> {
    write::<setpe::Setpe>(share)?;
    write::<showmap::Showmap>(share)?;
    write::<migrate::Migrate>(share)?;
    write::<mosrun::Mosrun>(share)?;
    write::<mosrestore::Mosrestore>(share)?;
    write::<chpoxctl::Chpoxctl>(share)?;
    write::<mosctl::Mosctl>(share)?;
    write::<mosmon::Mosmon>(share)?;
    write::<mps::Mps>(share)?;
    write::<mtop::Mtop>(share)?;
    write::<omdiscd::Omdiscd>(share)?;
    write::<omsim::Omsim>(share)?;
    write::<openmosix::Openmosix>(share)?;
    // Programs with several names have one page, and complete the same words.
    let aliases = mosrun::WRAPPERS.iter().map(|(name, _)| (*name, "mosrun"));
    for (name, program) in aliases.chain([("ld-chpox", "mosrestore")]) {
        let page = format!(".so man1/{program}.1\n");
        put(&share.join(format!("man/man1/{name}.1")), page.as_bytes())?;
        completions(name, share)?;
    }
    // The daemon's crate depends on this one, so its page is not generated.
    put(&share.join("man/man8/omd.8"), include_bytes!("../../man/omd.8"))?;
    completions("omd", share)?;
    put(&share.join("man/man7/openmosix.7"), include_bytes!("../../man/openmosix.7"))?;
    put(&share.join("man/man5/openmosix.conf.5"), configuration().as_bytes())
}

/// The page of the configuration file.
fn configuration() -> String {
    let version = env!("CARGO_PKG_VERSION");
    let mut text = format!(
        ".TH openmosix.conf 5 \"\" \"openMosix {version}\" openMosix\n\
         .SH NAME\nopenmosix.conf \\- openMosix node configuration\n\
         .SH SYNOPSIS\n/etc/openmosix/openmosix.conf\n\
         .SH DESCRIPTION\n\
         .BR \"mosctl apply\" (1)\nand\n.BR omdiscd (8)\nread this file.\n\
         Each line has the form \"name = value\"; # starts a comment.\n\
         A setting that is removed from the file returns to its default when the file is next applied.\n\
         Other settings that the file omits keep their current values.\n\
         The example file in /usr/share/doc/openmosix describes each entry in more detail.\n\
         .SH \"CLUSTER MEMBERSHIP\"\n"
    );
    let words = conf::WORDS.iter().copied();
    words.for_each(|(name, meaning)| text.push_str(&format!(".TP\n.B {name}\n{meaning}\n")));
    text.push_str(".SH SETTINGS\n");
    for it in setting::ALL {
        let name = it.name.replace('-', "\\-");
        text.push_str(&format!(".TP\n.B {name}\n{}\n", it.meaning));
    }
    text + &pages::see_also(["mosctl(1)", "setpe(8)", "omdiscd(8)", "openmosix(7)"])
}

fn write<P: Program>(share: &Path) -> io::Result<()> {
    let mut command = P::command().disable_help_subcommand(true);
    command.build();
    manual::<P>(&command, share)?;
    let name = command.get_name().to_string();
    completions(&name, share)
}

/// Write what shells need to complete the words of a program, by one of its names.
fn completions(name: &str, share: &Path) -> io::Result<()> {
    let shells: [(&dyn EnvCompleter, String); 3] = [
        (&Bash, format!("bash-completion/completions/{name}")),
        (&Zsh, format!("zsh/site-functions/_{name}")),
        (&Fish, format!("fish/vendor_completions.d/{name}.fish")),
    ];
    for (shell, file) in shells {
        let mut text = Vec::new();
        shell.write_registration("COMPLETE", name, name, name, &mut text)?;
        if shell.is("zsh") {
            // zsh reads the file when it is asked for the first time, and wants the answer from it.
            let line =
                format!("[ \"$funcstack[1]\" != _{name} ] || _clap_dynamic_completer_{name}\n");
            text.extend(line.into_bytes());
        }
        put(&share.join(file), &text)?;
    }
    Ok(())
}

/// Write the page of a command, which has been built, and of its subcommands.
fn manual<P: Program>(command: &Command, share: &Path) -> io::Result<()> {
    let name = command.get_display_name().unwrap_or(command.get_name());
    let version = env!("CARGO_PKG_VERSION");
    let man = Man::new(command.clone().version(version));
    let section = P::SECTION;
    let mut text = format!(".TH \"{name}\" {section} \"\" \"openMosix {version}\" \"openMosix\"\n")
        .into_bytes();
    man.render_name_section(&mut text)?;
    man.render_synopsis_section(&mut text)?;
    man.render_description_section(&mut text)?;
    if command.get_arguments().next().is_some() {
        man.render_options_section(&mut text)?;
    }
    // What stands below the options is what keys do.
    if let Some(keys) = command.get_after_long_help() {
        text.extend(format!(".SH KEYS\n.nf\n{keys}\n.fi\n").into_bytes());
    }
    let subcommands = || command.get_subcommands().filter(|it| !it.is_hide_set());
    if subcommands().next().is_some() {
        man.render_subcommands_section(&mut text)?;
    }
    text.extend(format!(".SH \"EXIT STATUS\"\n.nf\n{}\n.fi\n", P::EXIT_STATUS).into_bytes());
    let program = P::command().get_name().to_string();
    let rest = if name == program {
        pages::of(name).manual()
    } else {
        pages::see_also([format!("{program}({section})").as_str(), "openmosix(7)"])
    };
    text.extend(rest.into_bytes());
    put(&share.join(format!("man/man{section}/{name}.{section}")), &text)?;
    for subcommand in subcommands() {
        manual::<P>(subcommand, share)?;
    }
    Ok(())
}

fn put(path: &Path, text: &[u8]) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(path, text)
}
