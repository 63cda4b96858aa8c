//! Stands for the Service `kubernetes` with three API servers, one of which loses its power. That one drops every packet, and closes nothing.

use anyhow::Result;
use socket2::{SockFilter, SockRef, Socket};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A program for the kernel's packet filter that accepts nothing.
const DROP_ALL: [SockFilter; 1] = [SockFilter::new(0x06, 0, 0, 0)];
/// One that loads the source port, and drops the packet if it is a multiple of 3.
const DROP_A_THIRD: [SockFilter; 5] = [
    SockFilter::new(0x28, 0, 0, 0),
    SockFilter::new(0x94, 0, 0, 3),
    SockFilter::new(0x15, 0, 1, 0),
    SockFilter::new(0x06, 0, 0, 0),
    SockFilter::new(0x06, 0, 0, u32::MAX),
];

/// A relay to a real API server.
#[derive(Debug)]
pub struct ApiServers {
    /// The URL for a kubeconfig.
    pub url: String,
    listener: Socket,
    death: watch::Sender<()>,
    _relay: JoinSet<()>,
}

impl ApiServers {
    /// Starts a relay to the API server at this URL.
    pub async fn start(server: &str) -> Result<Self> {
        let server = server
            .trim_start_matches("https://")
            .trim_end_matches('/')
            .to_owned();
        let accepting = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://{}", accepting.local_addr()?);
        let listener = SockRef::from(&accepting).try_clone()?;
        let death = watch::Sender::new(());
        let deaths = death.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = accepting.accept().await {
                connections.spawn(relay(client, server.clone(), deaths.subscribe()));
            }
        });
        Ok(Self {
            url,
            listener,
            death,
            _relay: task,
        })
    }

    /// Plays the worst case: the dead server had all open connections, and keeps getting a third of the new ones.
    pub fn kill_one(&self) -> Result<()> {
        self.death.send(())?;
        Ok(self.listener.attach_filter(&DROP_A_THIRD)?)
    }
}

async fn relay(
    mut client: TcpStream,
    server: String,
    mut death: watch::Receiver<()>,
) -> Result<()> {
    let mut server = TcpStream::connect(server).await?;
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return Ok(()),
        _ = death.changed() => {}
    }
    SockRef::from(&client).attach_filter(&DROP_ALL)?;
    std::future::pending().await
}
