//! `zkd top` on a terminal. Each member is asked on its own, so one that hangs delays neither the others nor the keys.

use std::collections::HashSet;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::{FutureExt, LocalBoxFuture};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::{MissedTickBehavior, interval, sleep};
use zkd_client::admin_api::http_client::Connector;
use zkd_client::admin_api::overview::{Overview, Targets, collect};
use zkd_io::terminal::interrupt::INTERRUPTED;

use super::lists::LISTS;
use super::sample::{TopResponse, TopSample};
use super::screen::{Screen, ScreenEvent};

/// The pause between two requests to a member.
const REFRESH: Duration = Duration::from_secs(2);
/// How often the age of the data is brought up to date.
const REDRAW: Duration = Duration::from_secs(1);

/// A request that has ended.
enum Finished {
    Survey(Overview),
    Top(TopResponse),
}

/// Keeps a sample current.
struct Poller<'a> {
    connector: &'a Connector,
    targets: Targets,
    sample: TopSample,
    running: FuturesUnordered<LocalBoxFuture<'a, Finished>>,
    /// The members with a request in `running`.
    asked: HashSet<String>,
    has_had_data: bool,
}

impl Poller<'_> {
    fn survey(&self, after: Duration) {
        let (connector, targets) = (self.connector, self.targets.clone());
        let survey = async move {
            sleep(after).await;
            Finished::Survey(collect(connector, &targets).await)
        };
        self.running.push(survey.boxed_local());
    }

    /// Asks the members that are not being asked: all of them, or only `name`.
    fn ask(&mut self, name: Option<&str>, after: Duration) {
        let connector = self.connector;
        for member in self.sample.answering().filter(|member| name.is_none_or(|name| member.name() == name)) {
            if self.asked.insert(member.name()) {
                let member = member.clone();
                let request = async move {
                    sleep(after).await;
                    Finished::Top(TopResponse::ask(connector, &member).await)
                };
                self.running.push(request.boxed_local());
            }
        }
    }

    /// # Errors
    /// If no member responds at the start. Later failures are shown on the screen.
    fn take(&mut self, finished: Finished) -> anyhow::Result<()> {
        let mut outcome = Ok(());
        match finished {
            Finished::Survey(overview) => {
                self.targets.remember(&overview);
                outcome = self.sample.set_overview(overview);
                self.survey(REFRESH);
                self.ask(None, Duration::ZERO);
            }
            Finished::Top(response) => {
                let name = response.member.clone();
                self.asked.remove(&name);
                self.sample.add(response);
                self.ask(Some(&name), REFRESH);
            }
        }
        self.has_had_data |= self.sample.check().is_ok();
        match self.has_had_data {
            true => Ok(()),
            false if self.sample.is_complete() => outcome.and_then(|()| self.sample.check()),
            false => outcome,
        }
    }
}

/// Shows the lists until the user quits.
///
/// # Errors
/// If no member responds at the start, or the terminal cannot be used.
pub(super) async fn show(
    connector: &Connector,
    targets: Targets,
    sample: TopSample,
    rows_max: usize,
) -> anyhow::Result<ExitCode> {
    let mut screen = Screen::enter()?;
    let (running, asked) = (FuturesUnordered::new(), HashSet::new());
    let mut poller = Poller { connector, targets, sample, running, asked, has_had_data: false };
    poller.survey(Duration::ZERO);
    let mut redraw = interval(REDRAW);
    redraw.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut chosen: Option<usize> = None;
    // Arrow and function keys send ESC, `[`, digits, and a final character. Those digits choose no list.
    let mut in_sequence = false;
    loop {
        tokio::select! {
            _ = redraw.tick() => {}
            Some(finished) = poller.running.next() => poller.take(finished)?,
            event = screen.next_event() => match event {
                ScreenEvent::Interrupted => return Ok(ExitCode::from(INTERRUPTED)),
                ScreenEvent::Key(b'q' | b'Q') => return Ok(ExitCode::SUCCESS),
                ScreenEvent::Key(b'[') => in_sequence = true,
                ScreenEvent::Key(key) if in_sequence => in_sequence = key.is_ascii_digit() || key == b';',
                ScreenEvent::Key(b'\t') => chosen = Some(chosen.map_or(1, |at| (at + 1) % LISTS.len())),
                ScreenEvent::Key(digit @ b'0'..=b'9') => chosen = usize::from(digit - b'0').checked_sub(1),
                ScreenEvent::Key(_) | ScreenEvent::Resized => {}
            },
        }
        screen.draw(|size| poller.sample.view().screen(size, rows_max, chosen))?;
    }
}
