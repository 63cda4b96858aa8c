//! One simulated machine: its state, its API and its sequences.

mod accidents;
mod activate;
mod api_server;
mod apply;
mod boot;
mod controllers;
mod handle;
mod images;
mod install;
mod installer;
mod listener;
mod logs;
mod membership;
mod readyz;
mod recover;
mod sequence;
mod slots;
mod state;
pub(crate) use state::mac;
mod time;
mod tls;
mod vip;
mod volumes;

pub(crate) use controllers::log::ID as CONTROLLER_LOG;
pub use handle::NodeHandle;
pub use images::Image;
pub use sequence::ResetPlan;
pub use state::{Machine, Sequence, Stage, State};
pub(crate) use vip::Vip;
pub use volumes::UserPartition;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Weak};

use rustls::ServerConfig;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::calls::Ledger;
use crate::config::Firewall;
use crate::fleet::Shared;
use crate::lock;
use crate::resources::Versions;

/// A machine. Tasks that may outlive the fleet use a weak reference.
pub struct Node {
    /// Immutable properties.
    pub machine: Machine,
    /// Recorded calls and faults.
    pub ledger: Ledger,
    /// State that the whole fleet shares.
    pub shared: Arc<Shared>,
    /// Versions of its COSI resources.
    pub versions: Mutex<Versions>,
    /// Number of connections so far.
    pub connections: AtomicU64,
    state: Mutex<State>,
    /// Cancelled when the machine loses its power.
    power: Mutex<CancellationToken>,
    /// Cancelled to stop the listener and its connections.
    api: Mutex<CancellationToken>,
    /// Cancelled to close the port of the API server.
    readyz: Mutex<CancellationToken>,
    /// TLS settings for new connections.
    tls: Mutex<Option<Arc<ServerConfig>>>,
    /// The firewall that is in effect.
    firewall: watch::Sender<Firewall>,
    /// Held while the address follows the configuration.
    moving: tokio::sync::Mutex<()>,
}

impl Node {
    pub(crate) fn new(machine: Machine, shared: Arc<Shared>) -> Arc<Self> {
        let state = State::new(&machine);
        let token = || Mutex::new(shared.root.child_token());
        Arc::new(Self {
            ledger: Ledger::default(),
            versions: Mutex::default(),
            connections: AtomicU64::new(0),
            state: Mutex::new(state),
            power: token(),
            api: token(),
            readyz: token(),
            tls: Mutex::default(),
            firewall: watch::Sender::default(),
            moving: tokio::sync::Mutex::default(),
            machine,
            shared,
        })
    }

    /// Reads the state.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&lock(&self.state))
    }

    /// Changes the state.
    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut lock(&self.state))
    }

    /// Returns the Talos that it runs.
    pub fn release(&self) -> slots::Release {
        self.read(|state| state.slots.running.clone())
    }

    /// Returns the minor version of the Talos that it runs, such as 14.
    pub fn minor_version(&self) -> u32 {
        self.read(|state| state.slots.running.minor())
    }

    /// Runs a task until it ends or the machine loses its power.
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let power = lock(&self.power).clone();
        tokio::spawn(async move {
            tokio::select! {
                () = power.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Ends every task of this power cycle and starts the next one.
    fn end_power_cycle(&self) {
        self.change(|state| state.rollback = None);
        let mut power = lock(&self.power);
        power.cancel();
        *power = self.shared.root.child_token();
    }
}

/// A machine as the shared state of the fleet refers to it.
pub type WeakNode = Weak<Node>;
