//! The flags with which a script agrees to failed preflight checks [scripts-name-findings].

use crate::actions::text::shell_quoted;
use crate::cli::screen::{Label, Line};
use ichor_core::operations::preflight::{
    ConsentEntries, check_accepted_setting, check_confirmed_claim,
};
use ichor_crds::Acceptance;

/// Flags that name failed preflight checks.
#[derive(Debug, clap::Args)]
pub struct ConsentArgs {
    /// Go on despite this failed preflight check, which --yes and a piped answer do not accept. May be repeated.
    #[arg(long, value_name = "SETTING=VALUE", value_parser = parse_acceptance)]
    accept: Vec<Acceptance>,
    /// Let a wipe destroy the data of this PVC: NAMESPACE/NAME, "*" for all, or "unknown" if the PVCs cannot be listed. May be repeated.
    #[arg(long, value_name = "PVC", value_delimiter = ',', value_parser = parse_claim)]
    confirm_data_loss: Vec<String>,
}

impl ConsentArgs {
    /// Returns the entries for the spec of the operation.
    pub(super) fn entries(&self) -> ConsentEntries {
        ConsentEntries {
            accept: self.accept.clone(),
            confirm_data_loss: self.confirm_data_loss.clone(),
        }
    }
}

/// Returns a message, followed by the flags that name the entries. The flags have their own line,
/// which is never wrapped, so that they can be pasted into a shell. Without entries, there is no
/// message.
pub(super) fn with_flags(label: Label, text: &str, entries: &ConsentEntries) -> Vec<Line> {
    if entries.is_empty() {
        return Vec::new();
    }
    vec![
        Line::step(label, text),
        Line::Plain(format!("  {}", flags(entries))),
    ]
}

fn flags(entries: &ConsentEntries) -> String {
    let accepted = entries
        .accept
        .iter()
        .map(|entry| format!("--accept {}={}", entry.setting, shell_quoted(&entry.value)));
    let claims = entries
        .confirm_data_loss
        .iter()
        .map(|claim| format!("--confirm-data-loss {}", shell_quoted(claim)));
    accepted.chain(claims).collect::<Vec<_>>().join(" ")
}

fn parse_acceptance(text: &str) -> Result<Acceptance, &'static str> {
    let (setting, value) = text
        .split_once('=')
        .filter(|(_, value)| !value.is_empty())
        .ok_or("must be SETTING=VALUE, such as failingController=worker-2. --dry-run prints the flags that a plan needs")?;
    let entry = Acceptance::new(setting, value);
    check_accepted_setting(&entry)?;
    Ok(entry)
}

fn parse_claim(text: &str) -> Result<String, &'static str> {
    check_confirmed_claim(text)?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;
    use clap::error::ErrorKind;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        args: ConsentArgs,
    }

    fn parse<'a>(words: impl Iterator<Item = &'a str>) -> Result<ConsentEntries, ErrorKind> {
        let parsed = Command::try_parse_from(std::iter::once("ichor").chain(words));
        parsed
            .map(|command| command.args.entries())
            .map_err(|error| error.kind())
    }

    #[test]
    fn printed_flags_name_the_same_entries_after_a_shell_has_read_them() {
        let entries = ConsentEntries {
            accept: vec![
                Acceptance::new("overlay", "rpi_generic to none"),
                Acceptance::new("removeFromImage", "kernel argument console=ttyS0,115200"),
                Acceptance::new("failingController", "it's $HOME; \"a\" \\ *"),
            ],
            confirm_data_loss: ["shop/db", "*", "unknown"].map(str::to_owned).into(),
        };
        let script = format!("printf '%s\\n' {}", flags(&entries));
        let shell = std::process::Command::new("sh")
            .args(["-c", &script])
            .output()
            .expect("a shell");
        let words = String::from_utf8(shell.stdout).expect("text");
        assert_eq!(parse(words.lines()), Ok(entries));
    }

    #[test]
    fn a_flag_that_can_match_no_check_is_wrong_usage() {
        for flag in [
            "--accept=",
            "--accept=overlay",
            "--accept=overlay=",
            "--accept==worker-2",
            "--accept=failingcontroller=worker-2",
            "--accept=endpoint=https://api.example:6443",
            "--confirm-data-loss=",
            "--confirm-data-loss=db",
            "--confirm-data-loss=shop/*",
        ] {
            let parsed = parse(std::iter::once(flag));
            assert_eq!(parsed, Err(ErrorKind::ValueValidation), "{flag}");
        }
    }
}
