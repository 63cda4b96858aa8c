//! Prints the output of a command: lines with a label, a text and the elapsed time. Only labels are coloured, and only on a terminal, so
//! that the colours have no meaning of their own [meaning-without-colour].

mod layout;

use crate::actions::text::{clock, columns, lay_out};
use console::{Color, style};
use ichor_crds::text::escape_lines;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::{IsTerminal, Write};
use std::time::Duration;

/// Width of the labels.
const LABEL: usize = 10;
/// Width of the text before the elapsed time.
const TEXT: usize = 68;
/// Width of a text without elapsed time.
pub const WIDE: usize = 86;

/// A line of output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// A label, a text, and the time since the start of the step, if known.
    Step(Label, String, Option<Duration>),
    /// Text that is already formatted.
    Plain(String),
}

/// The label of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    Request,
    Inspect,
    Found,
    /// Ichor works, and the user only has to wait.
    Wait,
    /// The user has to act.
    Waiting,
    /// Something to know, which needs no action.
    Note,
    Reset,
    Etcd,
    Reboot,
    Done,
    Paused,
    Warning,
    Blocked,
    Refused,
    Failed,
}

impl Label {
    fn word(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Inspect => "inspect",
            Self::Found => "found",
            Self::Wait => "wait",
            Self::Waiting => "needs you",
            Self::Note => "note",
            Self::Reset => "reset",
            Self::Etcd => "etcd",
            Self::Reboot => "reboot",
            Self::Done => "done",
            Self::Paused => "paused",
            Self::Warning => "warning",
            Self::Blocked => "blocked",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }

    /// Returns a text in the colour of the label, if it has one and `colours` is set.
    pub fn paint(self, text: &str, colours: bool) -> String {
        match self.colour() {
            Some(colour) if colours => style(text).fg(colour).force_styling(true).to_string(),
            Some(_) | None => text.to_owned(),
        }
    }

    fn colour(self) -> Option<Color> {
        match self {
            Self::Done => Some(Color::Green),
            Self::Warning | Self::Waiting | Self::Paused => Some(Color::Yellow),
            Self::Blocked | Self::Refused | Self::Failed => Some(Color::Red),
            Self::Request
            | Self::Inspect
            | Self::Found
            | Self::Wait
            | Self::Note
            | Self::Reset
            | Self::Etcd
            | Self::Reboot => None,
        }
    }
}

impl Line {
    /// Creates a step without a time.
    pub fn step(label: Label, text: impl Into<String>) -> Self {
        Self::Step(label, text.into(), None)
    }

    /// Formats the line, which may have several lines of text.
    pub fn render(&self, colours: bool) -> String {
        let (label, text, elapsed) = match self {
            Self::Plain(text) => return escape_lines(text).into_owned(),
            Self::Step(label, text, elapsed) => (label, text, elapsed),
        };
        let mut parts = lay_out(text, if elapsed.is_some() { TEXT } else { WIDE });
        if let (Some(elapsed), Some(last)) = (elapsed, parts.last_mut()) {
            let gap = TEXT.saturating_sub(columns(last)).max(1);
            *last = format!("{last}{:gap$}{:>4}", "", clock(*elapsed));
        }
        let word = label.word();
        let gap = LABEL - columns(word);
        let head = format!("{}{:gap$}", label.paint(word, colours), "");
        let indent = format!("\n{:LABEL$}", "");
        format!("{head}{}", parts.join(&indent))
            .trim_end()
            .to_owned()
    }
}

/// Writes lines to standard output, or to standard error if `-o` prints an object.
pub struct Screen {
    to_stderr: bool,
    colours: bool,
    spinner: Option<ProgressBar>,
}

impl Screen {
    /// Creates a screen that writes to standard output.
    pub fn on_stdout() -> Self {
        Self::on_stderr_if(false)
    }

    /// Creates a screen that writes to standard error.
    pub fn on_stderr() -> Self {
        Self::on_stderr_if(true)
    }

    /// Creates a screen that writes to standard error if the command prints data, such as an object
    /// or a file, on standard output. Otherwise, the screen writes to standard output.
    pub fn on_stderr_if(stdout_has_data: bool) -> Self {
        let terminal = if stdout_has_data {
            std::io::stderr().is_terminal()
        } else {
            std::io::stdout().is_terminal()
        };
        Self {
            to_stderr: stdout_has_data,
            colours: terminal && colours_wanted(|name| std::env::var(name).ok()),
            spinner: (terminal && std::io::stderr().is_terminal()).then(ProgressBar::hidden),
        }
    }

    /// Whether the output has colours.
    pub fn has_colours(&self) -> bool {
        self.colours
    }

    /// Prints the lines.
    pub fn print(&mut self, lines: &[Line]) -> std::io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        self.clear_spinner();
        let mut text = String::new();
        for line in lines {
            text.push_str(&line.render(self.colours));
            text.push('\n');
        }
        self.write(&text)
    }

    /// Prints a question. The answer is typed on the same line.
    pub fn prompt(&mut self, question: &str) -> std::io::Result<()> {
        self.clear_spinner();
        self.write(question)
    }

    /// Shows a spinner on a terminal while the command waits.
    pub fn show_spinner(&mut self, what: &str) {
        let Some(spinner) = &mut self.spinner else {
            return;
        };
        if spinner.is_hidden() || spinner.is_finished() {
            let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}");
            *spinner = ProgressBar::new_spinner()
                .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
            spinner.enable_steady_tick(Duration::from_millis(200));
        }
        spinner.set_message(what.to_owned());
    }

    /// Removes the spinner.
    pub fn clear_spinner(&mut self) {
        if let Some(spinner) = &self.spinner {
            spinner.finish_and_clear();
        }
    }

    /// Prints the last lines before the command ends: on standard error, or else on standard output. Errors are ignored, because the
    /// terminal may be closed.
    pub fn print_last(&mut self, lines: &[Line]) {
        self.clear_spinner();
        let colours = self.colours && std::io::stderr().is_terminal();
        let text: String = lines
            .iter()
            .map(|line| line.render(colours) + "\n")
            .collect();
        if std::io::stderr().write_all(text.as_bytes()).is_err() {
            self.write(&text).ok();
        }
    }

    fn write(&self, text: &str) -> std::io::Result<()> {
        if self.to_stderr {
            std::io::stderr().write_all(text.as_bytes())
        } else {
            let mut out = std::io::stdout();
            out.write_all(text.as_bytes())?;
            out.flush()
        }
    }
}

/// Whether to use colours. `NO_COLOR` disables them if it is not empty (no-color.org), and so does a terminal without colours.
fn colours_wanted(variable: impl Fn(&str) -> Option<String>) -> bool {
    let no_color = variable("NO_COLOR").is_some_and(|value| !value.is_empty());
    let dumb = variable("TERM").is_some_and(|term| term == "dumb");
    !no_color && !dumb
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_aligned() {
        let lines = [
            Line::step(
                Label::Request,
                "machinereclaim/reclaim-x7k2p created as alice",
            ),
            Line::Step(
                Label::Reset,
                "sent (graceful)".to_owned(),
                Some(Duration::ZERO),
            ),
            Line::Step(
                Label::Wait,
                "in maintenance mode, same UUID, serial and MACs".to_owned(),
                Some(Duration::from_secs(94)),
            ),
            Line::step(
                Label::Refused,
                "10.5.0.9 is the approved machine 4c4c4544-0042-3510-8052-b4c04f463133 (worker-3) of cluster prod. \
                 Use Remove node: ichor machine remove worker-3",
            ),
        ];
        let text = lines.map(|line| line.render(false)).join("\n");
        insta::assert_snapshot!(text);
    }

    #[test]
    fn waiting_for_ichor_and_for_the_user_do_not_look_alike() {
        let lines = [Label::Wait, Label::Waiting, Label::Note].map(|label| Line::step(label, "x"));
        let want = [
            "wait      x",
            "\u{1b}[33mneeds you\u{1b}[0m x",
            "note      x",
        ];
        assert_eq!(lines.map(|line| line.render(true)), want);
    }

    #[test]
    fn colours_do_not_change_the_text() {
        let line = Line::step(Label::Done, "Kubernetes node worker-7 deleted");
        let coloured = line.render(true);
        assert_eq!(
            coloured.replace("\u{1b}[32m", "").replace("\u{1b}[0m", ""),
            line.render(false)
        );
    }

    #[test]
    fn no_color_and_dumb_terminals_disable_colours() {
        for (no_color, term, want) in [
            (None, Some("xterm"), true),
            (Some("1"), Some("xterm"), false),
            (Some(""), Some("xterm"), true),
            (None, Some("dumb"), false),
            (None, None, true),
        ] {
            let variable = |name: &str| match name {
                "NO_COLOR" => no_color.map(str::to_owned),
                _ => term.map(str::to_owned),
            };
            assert_eq!(colours_wanted(variable), want, "{no_color:?} {term:?}");
        }
    }
}
