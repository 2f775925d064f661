//! Keeps track of the members while a continuous backup runs. New members have to be known before the old ones are gone, and the
//! copy itself may wait for minutes, so a thread of its own asks for them.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;
use zkd_client::admin_api::http_client::Connector;
use zkd_client::admin_api::overview::{KnownMember, Member, Overview, Route, Targets, ask, collect};
use zkd_io::terminal::signals::runtime;

const INTERVAL: Duration = Duration::from_secs(2);
/// The same if the servers list no members: a standalone one, or Apache's, which log a warning whenever they are asked.
const UNLISTED_INTERVAL: Duration = Duration::from_secs(600);

/// The handle of the thread, which ends when this is dropped.
pub(super) struct MemberWatch(Arc<Mutex<Option<Vec<KnownMember>>>>);

/// The one member that is asked while nothing changes, and the members that it has listed.
struct ListingMember(Route, Vec<KnownMember>);

impl ListingMember {
    fn find(overview: &Overview) -> Option<Self> {
        let listing = |member: &Member| {
            let info = member.info.as_ref().filter(|info| info.serves && !info.members.is_empty())?;
            Some(Self(Route::Admin(member.admin.clone()?), info.members.clone()))
        };
        overview.leader().into_iter().chain(&overview.members).find_map(listing)
    }

    async fn lists_the_same(&self, connector: &Connector) -> bool {
        ask(connector, &self.0, "").await.is_ok_and(|reached| reached.info.serves && reached.info.members == self.1)
    }
}

impl MemberWatch {
    pub(super) fn start(connector: Connector, mut targets: Targets) -> io::Result<Self> {
        let (runtime, changed) = (runtime()?, Arc::<Mutex<_>>::default());
        let handle = Arc::downgrade(&changed);
        let work = move || {
            let mut source = None::<ListingMember>;
            while let Some(changed) = handle.upgrade() {
                let mut pause = INTERVAL;
                if !source.as_ref().is_some_and(|source| runtime.block_on(source.lists_the_same(&connector))) {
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
        Ok(Self(changed))
    }

    /// The members, if they or their ports have changed since the last call.
    pub(super) fn take_change(&self) -> Option<Vec<KnownMember>> {
        self.0.lock().take()
    }
}

fn lists_no_members(overview: &Overview) -> bool {
    let mut infos = overview.members.iter().filter_map(|member| member.info.as_ref()).peekable();
    infos.peek().is_some() && infos.all(|info| info.members.is_empty())
}
