//! Keeps track of the members while a continuous backup runs. New members have to be known before the old ones are gone, and the
//! copy itself may wait for minutes, so a thread of its own asks for them.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::client::admin::Connector;
use crate::client::overview::{KnownMember, Targets, collect};
use crate::terminal::signals::runtime;

const INTERVAL: Duration = Duration::from_secs(2);

/// The handle of the thread, which ends when this is dropped.
pub(super) struct MemberWatch(Arc<Mutex<Option<Vec<KnownMember>>>>);

impl MemberWatch {
    pub(super) fn start(connector: Connector, mut targets: Targets) -> io::Result<Self> {
        let (runtime, changed) = (runtime()?, Arc::<Mutex<_>>::default());
        let handle = Arc::downgrade(&changed);
        let work = move || {
            loop {
                thread::sleep(INTERVAL);
                let overview = runtime.block_on(collect(&connector, &targets));
                let Some(changed) = handle.upgrade() else { return };
                // A server without a leader may be a removed member, which knows only the old ones.
                if overview.leader().is_some() && !overview.known.is_empty() && overview.known != targets.configured {
                    targets.remember(&overview);
                    *changed.lock() = Some(overview.known);
                }
            }
        };
        thread::Builder::new().name("members".to_owned()).spawn(work)?;
        Ok(Self(changed))
    }

    /// The members, if they or their ports have changed since the last call.
    pub(super) fn take_change(&self) -> Option<Vec<KnownMember>> {
        self.0.lock().take()
    }
}
