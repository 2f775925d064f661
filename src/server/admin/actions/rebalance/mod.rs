//! `rebalance`: this member closes the connections that it has above its share. Clients choose their next server themselves, and
//! some choose one that has enough, or come back. So it takes rounds.

mod closed;

use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zkd_client::admin_api::overview::Overview;
use zkd_client::admin_api::rebalance::{ClientShare, balanced_clients};
use zkd_client::admin_api::sessions::counted;
use zkd_client::admin_api::{Rebalance, Rebalanced};
use zkd_core::replication::peer::Mode;
use zkd_core::time::{self};
use zkd_io::net::Comebacks;

use self::closed::{ClosedSessions, SessionFate};
use super::drain::{ClosingPace, PresentClient, about, default_duration, present_clients};
use super::survey::{destinations, own_id, own_name};
use super::{ActionCall, ApiError, ApiResult};
use crate::admin::view::ServerView;

const ROUNDS_MAX: u32 = 10;
/// Rebalancing gives up after this many rounds in a row in which every client has come back.
const ROUNDS_IN_VAIN_MAX: u32 = 3;
/// A client that has come back this often is left alone. Once can be chance: kazoo picks its next server at random.
const COMEBACKS_MAX: u32 = 2;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// While connections are closed, the other members are checked this often.
const OVERVIEW_INTERVAL: Duration = Duration::from_secs(1);

pub(in super::super) async fn run(call: &ActionCall, Rebalance { over, dry_run }: Rebalance) -> ApiResult<Rebalanced> {
    let (view, name) = (&call.view, own_name(&call.view));
    let Ok(mut comebacks) = view.connections.rebalancing.try_lock() else {
        return Err(ApiError::refused(format!("{name} is rebalancing already")));
    };
    comebacks.expire(view.clock.now().instant);
    let overview = call.overview().await;
    let (mut share, before) = (ClientShare::of(&overview), view.connections.num_clients());
    let surplus = share.surplus(before);
    let over = over.unwrap_or_else(|| default_duration(surplus));
    if let Some(why) = hindrance(view, &overview) {
        return Err(ApiError::refused(format!("{name} cannot rebalance: {why}")));
    }
    let mut run = Rebalancing {
        call,
        comebacks: &mut comebacks,
        pace: ClosingPace::new(surplus, over),
        closed: ClosedSessions::new(view),
    };
    run.closed.look(call, run.comebacks).await;
    let message = if surplus == 0 {
        format!("Nothing to do: {name} has {}, and its share is {}.", counted(before, "client"), share.0)
    } else if dry_run {
        let count = run.candidates(surplus).len();
        format!("Dry run: {name} would send {count} of its {} away over {}.", counted(before, "client"), about(over))
    } else {
        let end = run.rounds(&mut share).await;
        let (after, end) = (view.connections.num_clients(), end.map(|why| format!(" It has stopped because {why}.")));
        let counts = format!("{name} had {} and has {after}; its share is {}", counted(before, "client"), share.0);
        format!("Rebalanced: {counts}.{}", end.unwrap_or_default())
    };
    let (after, lost) = (view.connections.num_clients(), run.closed.count(SessionFate::Lost));
    let moved = run.closed.count(SessionFate::Moved) + run.closed.count(SessionFate::Unknown);
    let message = if surplus == 0 { message } else { message + &run.remarks() };
    Ok(Rebalanced { message, before, after, share: share.0, surplus, moved, even: share.surplus(after) == 0, lost })
}

/// Why this member must not send clients away now.
fn hindrance(view: &ServerView, overview: &Overview) -> Option<&'static str> {
    match view.mode() {
        Mode::Standalone => Some("it is a standalone server"),
        Mode::Looking | Mode::ReadOnly => Some("it has no leader"),
        _ if view.connections.is_draining() => Some("it is draining"),
        _ if own_id(view).and_then(|id| overview.member(id)).and_then(balanced_clients).is_none() => {
            Some("it does not take clients")
        }
        _ if destinations(view, overview).is_empty() => Some("no other member takes clients"),
        Mode::Leader | Mode::Follower | Mode::Observer => None,
    }
}

/// Whether a client can be expected to resume its session if its connection is closed now.
fn may_close(client: &PresentClient, spared: &HashSet<IpAddr>, now: time::Instant) -> bool {
    let is_open = client.connection.lock().is_open();
    is_open
        && client.resumes_session
        && client.obstacle.is_none()
        && !spared.contains(&client.connection.address().ip())
        && !client.is_silent(now)
}

struct Rebalancing<'a> {
    call: &'a ActionCall,
    comebacks: &'a mut Comebacks,
    pace: ClosingPace,
    closed: ClosedSessions,
}

impl Rebalancing<'_> {
    /// Returns the reason if it stops before the surplus is gone.
    async fn rounds(&mut self, share: &mut ClientShare) -> Option<&'static str> {
        let (call, first_share) = (self.call, *share);
        let (view, mut in_vain) = (&call.view, 0);
        for round in 1.. {
            let clients = view.connections.num_clients();
            let (surplus, moved_before) = (share.surplus(clients), self.closed.count(SessionFate::Moved));
            let candidates = self.candidates(surplus);
            match () {
                () if surplus == 0 => break,
                () if in_vain == ROUNDS_IN_VAIN_MAX => return Some("its clients keep coming back"),
                () if candidates.is_empty() => {
                    return Some(
                        "its other clients keep coming back, are silent, cannot resume a session, or have local sessions or very short timeouts",
                    );
                }
                () if round > ROUNDS_MAX => return Some("it has reached its limit of rounds"),
                () => {}
            }
            call.progress(format!(
                "Round {round}: {} has {} and sends {} away.",
                own_name(view),
                counted(clients, "client"),
                candidates.len()
            ));
            // One client goes ahead, so that an application that cannot resume its sessions does not lose them all.
            let (ahead, others) = candidates.split_at(usize::from(round == 1));
            for clients in [ahead, others] {
                if let Err(why) = self.close(clients).await {
                    return Some(why);
                }
            }
            in_vain = if self.closed.count(SessionFate::Moved) > moved_before { 0 } else { in_vain + 1 };
            // Clients that other members have just closed are counted nowhere, which must not lower the share.
            *share = ClientShare::of(&*call.overview().await).max(first_share);
        }
        None
    }

    /// Up to `count` clients to close. Those with ephemerals come late, because a recipe such as Curator's `LeaderLatch` gives up
    /// its role when the connection is lost.
    fn candidates(&self, count: u64) -> Vec<PresentClient> {
        let now = self.call.view.clock.now().instant;
        let mut clients = present_clients(&self.call.view);
        let spared = self.comebacks.spared_addresses();
        clients.retain(|client| self.comebacks.of(client.session) < COMEBACKS_MAX && may_close(client, &spared, now));
        // Neighbours in time often belong to one application, which should not lose all its connections at once.
        fastrand::shuffle(&mut clients);
        clients.sort_by_cached_key(|client| (self.comebacks.of(client.session), client.has_ephemerals));
        clients.truncate(usize::try_from(count).unwrap_or(usize::MAX));
        clients
    }

    /// Closes the connections gradually, for as long as that is safe and wanted, and waits for their clients.
    async fn close(&mut self, clients: &[PresentClient]) -> Result<(), &'static str> {
        let (call, mut clients) = (self.call, clients.iter().peekable());
        while clients.peek().is_some() {
            if call.is_abandoned() {
                return Err("the caller has disconnected");
            }
            hindrance(&call.view, &*call.overview().await).map_or(Ok(()), Err)?;
            self.look().await?;
            let spared = self.comebacks.spared_addresses();
            let deadline = Instant::now() + OVERVIEW_INTERVAL;
            while clients.peek().is_some() && self.pace.wait(deadline).await && !call.is_abandoned() {
                let now = call.view.clock.now().instant;
                if let Some(client) = clients.next().filter(|client| may_close(client, &spared, now)) {
                    client.connection.interrupt(|state| state.close_when_idle());
                    self.closed.add(client, now);
                    self.pace.count();
                }
            }
        }
        while self.closed.count(SessionFate::Unknown) > 0 {
            sleep(CHECK_INTERVAL).await;
            self.look().await?;
        }
        Ok(())
    }

    /// Fails if rebalancing ends more sessions than it moves.
    async fn look(&mut self) -> Result<(), &'static str> {
        self.closed.look(self.call, self.comebacks).await;
        let does_harm = self.closed.count(SessionFate::Lost) > self.closed.count(SessionFate::Moved);
        if does_harm { Err("its clients do not resume their sessions") } else { Ok(()) }
    }

    /// Sentences about the clients that cannot resume a session, if there are any.
    fn remarks(&self) -> String {
        let mut text = String::new();
        if let lost @ 1.. = self.closed.count(SessionFate::Lost) {
            text += &format!(" {} did not reconnect in time, and may be lost.", counted(lost, "session"));
        }
        let spared = self.comebacks.spared_addresses();
        if let Some(first) = spared.iter().min() {
            let more = if spared.len() > 1 { format!(" and {} more", spared.len() - 1) } else { String::new() };
            text +=
                &format!(" For now it leaves alone the addresses of clients that did not reconnect: {first}{more}.");
        }
        if let count @ 1.. = present_clients(&self.call.view).iter().filter(|client| !client.resumes_session).count() {
            text += &format!(
                " It leaves {} alone, because ClickHouse cannot resume a session.",
                counted(count as u64, "client")
            );
        }
        text
    }
}
