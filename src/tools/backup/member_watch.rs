//! Keeps track of the members while a continuous backup runs. New members have to be known before the old ones are gone, and the
//! copy itself may wait for minutes, so a thread of its own asks for them.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;
use zkd_client::admin_api::http_client::Connector;
use zkd_client::admin_api::overview::{KnownMember, Overview, Route, Targets, ask, collect};
use zkd_io::terminal::signals::runtime;

const INTERVAL: Duration = Duration::from_secs(2);
/// The interval if the servers list no members: a standalone one, or Apache's, which log a warning whenever they are asked.
const UNLISTED_INTERVAL: Duration = Duration::from_secs(600);

/// The handle of the thread, which ends when this is dropped.
pub(super) struct MemberWatch {
    /// The new members, until they are taken.
    changed: Arc<Mutex<Option<Vec<KnownMember>>>>,
}

/// The one member that is asked while nothing changes.
struct ListingMember {
    route: Route,
    /// The members that it has listed.
    listed: Vec<KnownMember>,
}

impl ListingMember {
    /// The first member that serves, lists members and has an admin server. The leader is tried first.
    fn find(overview: &Overview) -> Option<Self> {
        for member in overview.leader().into_iter().chain(&overview.members) {
            let Some(info) = &member.info else { continue };
            let Some(admin) = &member.admin else { continue };
            if info.serves && !info.members.is_empty() {
                return Some(Self { route: Route::Admin(admin.clone()), listed: info.members.clone() });
            }
        }
        None
    }

    async fn lists_the_same(&self, connector: &Connector) -> bool {
        let Ok(reached) = ask(connector, &self.route, "").await else { return false };
        reached.info.serves && reached.info.members == self.listed
    }
}

impl MemberWatch {
    pub(super) fn start(connector: Connector, mut targets: Targets) -> io::Result<Self> {
        let runtime = runtime()?;
        let changed = Arc::new(Mutex::new(None));
        // The thread has only a weak reference, by which it notices that the watch was dropped.
        let weak_changed = Arc::downgrade(&changed);
        let work = move || {
            let mut source: Option<ListingMember> = None;
            while let Some(changed) = weak_changed.upgrade() {
                let mut pause = INTERVAL;
                let is_unchanged = match &source {
                    Some(source) => runtime.block_on(source.lists_the_same(&connector)),
                    None => false,
                };
                if !is_unchanged {
                    let overview = runtime.block_on(collect(&connector, &targets));
                    source = ListingMember::find(&overview);
                    // A server that does not serve may be a removed member, which knows only the old ones.
                    if source.is_some() && overview.known != targets.configured {
                        targets.remember(&overview);
                        *changed.lock() = Some(overview.known);
                    } else if lists_no_members(&overview) {
                        pause = UNLISTED_INTERVAL;
                    }
                }
                drop(changed);
                thread::sleep(pause);
            }
        };
        thread::Builder::new().name("members".to_owned()).spawn(work)?;
        Ok(Self { changed })
    }

    /// The members, if they or their ports have changed since the last call.
    pub(super) fn take_change(&self) -> Option<Vec<KnownMember>> {
        self.changed.lock().take()
    }
}

/// Whether some servers have answered, and none of them lists members.
fn lists_no_members(overview: &Overview) -> bool {
    let mut infos = overview.members.iter().filter_map(|member| member.info.as_ref()).peekable();
    infos.peek().is_some() && infos.all(|info| info.members.is_empty())
}
