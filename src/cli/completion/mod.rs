//! `ichor completion SHELL`: prints the completion script for a shell.
//!
//! clap generates the completion of subcommands and flags. For Bash, Zsh and fish, a snippet adds
//! the names of objects, which it gets by calling this command with the hidden flag `--names`.

mod names;

use super::Cli;
use clap::CommandFactory;
use clap_complete::Shell;
use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;

/// Appended to the Bash script. It offers the names of objects, or else clap's completion.
const BASH_SNIPPET: &str = r#"
_ichor_with_names() {
    local names=
    [[ $2 == -* ]] || names=$(ichor completion bash --names -- "${COMP_WORDS[@]:1:COMP_CWORD-1}" 2>/dev/null </dev/null)
    if [[ -n $names ]]; then COMPREPLY=($(compgen -W "$names" -- "$2")); else _ichor "$@"; fi
}
complete -F _ichor_with_names -o bashdefault -o default ichor
"#;
/// Replaces the first line of the function `_ichor` in the Zsh script, so that names come first.
const ZSH_SNIPPET: &str = r#"_ichor() {
    local -a names
    [[ $PREFIX == -* ]] || names=($(ichor completion zsh --names -- "${(@)words[2,CURRENT-1]}" 2>/dev/null </dev/null))
    if (( $#names )); then compadd -a names; return; fi
"#;
/// Appended to the fish script. It offers the names of objects besides clap's completion.
const FISH_SNIPPET: &str = "complete -c ichor -a '(ichor completion fish --names -- (commandline -opc)[2..] 2>/dev/null </dev/null)'\n";

/// Arguments of `ichor completion`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  source <(ichor completion bash)
  ichor completion zsh > \"${fpath[1]}/_ichor\"
  ichor completion fish | source")]
pub struct CompletionArgs {
    /// The shell for which the script is made.
    shell: Shell,
    /// Print the names that can follow the words, instead of the script.
    #[arg(long, hide = true)]
    names: bool,
    /// The words before the cursor, without the program.
    #[arg(last = true, hide = true, requires = "names")]
    words: Vec<String>,
}

/// Prints the completion script or, with `--names`, the names that fit the command line.
pub fn main(args: &CompletionArgs) -> ExitCode {
    let text = if args.names {
        // On an error, offer no names. A message would disturb the user, who is still typing.
        super::block_on(names::complete(Cli::command(), &args.words)).unwrap_or_default()
    } else {
        script(args.shell)
    };
    match std::io::stdout().write_all(text.as_bytes()) {
        // A closed pipe is not an error, because a reader such as `head` may stop early.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("ichor completion: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "ichor", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    match shell {
        Shell::Bash => script + BASH_SNIPPET,
        Shell::Zsh => script.replacen("_ichor() {\n", ZSH_SNIPPET, 1),
        Shell::Fish => script + FISH_SNIPPET,
        _ => script,
    }
}
