//! Serves the web page during the whole demo.

use crate::person::Person;
use crate::print;
use anyhow::{Context as _, Result, ensure};
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;

/// Part of what `ichor ui` prints if it serves only the API.
const NO_PAGE: &str = "without the web UI";

/// A running `ichor ui`. It ends when this is dropped.
pub(crate) struct Page {
    link: watch::Receiver<String>,
    /// Whether the binary has the web UI, and not only its API.
    has_web_ui: bool,
    _server: Child,
}

impl Page {
    /// Starts the server. A link works once, so the next one is printed when somebody has used it.
    pub(crate) async fn serve(alice: &Person, ichor: &Path) -> Result<Self> {
        let mut server = Command::new(ichor)
            .args(["ui", "--listen=127.0.0.1:0"])
            .arg(format!("--kubeconfig={}", alice.kubeconfig()))
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut lines = BufReader::new(server.stdout.take().context("no output")?).lines();
        let mut has_web_ui = true;
        let first = loop {
            let line = lines.next_line().await?.context("ichor ui has ended")?;
            if line.starts_with("http") {
                break line;
            }
            if line.contains(NO_PAGE) {
                let is_expected = crate::is_set("DEMO_WITHOUT_PAGE");
                ensure!(is_expected, "the web UI is missing; `make page` builds it");
                print(
                    "The demo runs without the web UI. To get it, install Node.js with npm, and run make demo again.",
                );
                has_web_ui = false;
            }
        };
        let (latest, link) = watch::channel(first);
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                print(&format!("The next link to the web UI: {line}"));
                latest.send_replace(line);
            }
        });
        Ok(Self {
            link,
            has_web_ui,
            _server: server,
        })
    }

    /// Returns the link that nobody has used yet, if there is a web UI.
    pub(crate) fn link(&self) -> Option<String> {
        self.has_web_ui.then(|| self.link.borrow().clone())
    }
}
