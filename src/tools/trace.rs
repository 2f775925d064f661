//! `zkd trace`: shows the requests and notifications at or below a path, from all members in one stream.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::pending;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::{Args, value_parser};
use futures_util::stream::{FuturesUnordered, StreamExt};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;
use zkd_client::admin_api::http_client::ActionEvent;
use zkd_client::admin_api::overview::{Member, Overview, collect};
use zkd_client::admin_api::parameters::{Parameter, UpTo};
use zkd_client::admin_api::{TRACE_MS_MAX, TRACE_RATE_MAX, TracePath};
use zkd_core::wire::ids::SessionId;
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::safe_text::{Safe, json_line};
use zkd_io::terminal::{is_output_closed, print_error_line, print_text};
use zkd_io::workers::BLOCKING;
use zkd_server::admin::actions::trace::{LIMIT_DEFAULT, RATE_DEFAULT, TraceLine};

use crate::common::connect_args::ConnectArgs;
use crate::common::remote::{Remote, member_with_id};
use crate::common::table::{align, display_width};
use crate::common::values;

const EXAMPLES: &str = "\
Each line is one operation on one path; a multi has a line for each of its parts. BYTES is the size of the data written, or of the \
data or child names read. Znode data is never shown. At the end, the busiest sessions are listed on standard error.

Clients never wait for a trace. A server that has more events than --rate allows, or whose reader is slow, drops them and says how \
many. The exit status is 1 if a member could not be traced.

Examples:
  zkd trace /kafka/controller --server zk1:2181
  zkd trace /locks --only write,notification --duration 10m
  zkd trace / --member 3 --duration 5s --json";

/// How often the ensemble is asked for new members.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// How long events wait for earlier ones from other members.
const SORTING_DELAY: Duration = Duration::from_millis(100);
/// While this many events wait for a slow reader of standard output, further ones are dropped.
const WAITING_MAX: usize = 20_000;
/// The number of events that are formatted at once. Meanwhile nothing is received.
const BATCH_MAX: usize = 1000;
/// The titles of the columns, with the widths that they have at least.
const COLUMNS: [(&str, usize); 10] = [
    ("TIME", 0),
    ("MEMBER", 0),
    ("SESSION", 17),
    ("CLIENT", 15),
    ("USER", 0),
    ("OPERATION", 19),
    ("RESULT", 10),
    ("BYTES", 0),
    ("MS", 3),
    ("PATH", 0),
];
/// A longer cell does not widen its column.
const COLUMN_WIDTH_MAX: usize = 48;
/// The number of sessions in the summary.
const BUSIEST_SHOWN: usize = 5;
/// Events of further sessions are not counted for the summary.
const SESSIONS_MAX: usize = 100_000;

#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct TraceArgs {
    /// Show what happens to this znode and to all below it. It need not exist.
    #[arg(value_parser = values::path)]
    path: String,
    /// Show only these kinds of events, separated by commas.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = ["read", "write", "notification"])]
    only: Vec<String>,
    /// Show only the events of this session.
    #[arg(long, value_name = "ID", value_parser = values::session)]
    session: Option<SessionId>,
    /// Show only the clients of this member. Default: all members.
    #[arg(long, value_name = "ID")]
    member: Option<i64>,
    /// Stop after this time; at most 1h.
    #[arg(long, default_value = "1m", value_parser = duration)]
    duration: Duration,
    /// Stop after this many events.
    #[arg(long, value_name = "COUNT", default_value_t = LIMIT_DEFAULT, value_parser = value_parser!(u64).range(1..))]
    limit: u64,
    /// Show at most this many events per second from each member; up to 5000.
    #[arg(long, value_name = "COUNT", default_value_t = RATE_DEFAULT, value_parser = value_parser!(u64).range(1..=TRACE_RATE_MAX))]
    rate: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn duration(text: &str) -> anyhow::Result<Duration> {
    let duration = values::seconds_or_duration(text)?;
    ensure!(
        (Duration::from_millis(1)..=Duration::from_millis(TRACE_MS_MAX)).contains(&duration),
        "expected a duration from 1ms to 1h"
    );
    Ok(duration)
}

pub fn run(args: &TraceArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let overview = remote.overview()?;
    let members = match args.member {
        Some(id) => vec![member_with_id(&overview, id)?],
        None => overview.members.iter().filter(|member| member.serves() || overview.belongs(member)).collect(),
    };
    let request = TracePath {
        path: remote.znode(&overview, &args.path),
        duration_ms: Some(UpTo(args.duration.as_millis() as u64)),
        limit: Some(UpTo(args.limit)),
        rate: Some(UpTo(args.rate)),
        only: args.only.iter().filter_map(|kind| Parameter::parse(kind).ok()).collect(),
        session: args.session.map(|session| session.to_string()),
    };
    let mut interrupt = Interrupt::listen()?;
    let output = RefCell::new(TraceOutput { json: remote.json, limit: args.limit, ..TraceOutput::default() });
    let has_ended = Cell::new(false);
    let mut has_timed_out = false;
    let receive = async {
        has_timed_out = tokio::select! {
            () = follow_all(&remote, (&overview, members), args, &request, &output) => true,
            () = interrupt.wait() => false,
        };
        has_ended.set(true);
        pending().await
    };
    remote.block_on(async {
        tokio::select! {
            () = receive => {}
            () = print(&output, &has_ended) => {}
        }
    });
    let output = output.into_inner();
    if output.begun > 0 && !output.is_closed {
        print_error_line(output.summary(has_timed_out).trim_end());
    }
    Ok(if output.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the events until there are no more, or no more are wanted. Another thread writes them, so that the connections to the
/// members do not time out while a pager waits.
async fn print(output: &RefCell<TraceOutput>, has_ended: &Cell<bool>) {
    let mut is_last = false;
    while !is_last && !output.borrow().is_over() {
        if output.borrow().waiting.len() < BATCH_MAX {
            sleep(SORTING_DELAY).await;
        }
        let text = output.borrow_mut().take_text(has_ended.get());
        is_last = has_ended.get() && output.borrow().waiting.is_empty();
        let written = BLOCKING.run(move || print_text(&text)).await;
        output.borrow_mut().is_closed = written.is_err() || is_output_closed();
    }
}

/// Traces these members, and those that join meanwhile.
async fn follow_all(
    remote: &Remote,
    (overview, members): (&Overview, Vec<&Member>),
    args: &TraceArgs,
    request: &TracePath,
    output: &RefCell<TraceOutput>,
) {
    let (began, mut targets) = (Instant::now(), remote.targets.clone());
    targets.remember(overview);
    let trace = |member: Member, left: Duration| async move {
        let duration_ms = Some(UpTo((left.as_millis() as u64).max(1)));
        follow(remote, &member, &TracePath { duration_ms, ..request.clone() }, output).await;
    };
    let mut traced: Vec<_> = members.iter().map(|member| member.id).collect();
    let mut running: FuturesUnordered<_> = members.into_iter().map(|one| trace(one.clone(), args.duration)).collect();
    loop {
        let survey = async {
            sleep(SURVEY_INTERVAL).await;
            collect(&remote.connector, &targets).await
        };
        let overview = tokio::select! {
            _ = running.by_ref().count() => return,
            overview = survey, if args.member.is_none() => overview,
        };
        targets.remember(&overview);
        for member in overview.members {
            if member.serves() && !traced.contains(&member.id) {
                traced.push(member.id);
                running.push(trace(member, args.duration.saturating_sub(began.elapsed())));
            }
        }
    }
}

/// Traces one member until it ends the trace.
async fn follow(remote: &Remote, member: &Member, request: &TracePath, output: &RefCell<TraceOutput>) {
    let on_event = |event| match event {
        ActionEvent::Progress(text) => {
            output.borrow_mut().begun += 1;
            print_error_line(Safe(&text).to_string());
        }
        ActionEvent::Item(item) => output.borrow_mut().receive(item),
    };
    let why = match &member.info {
        None => format!("it does not answer ({})", member.error.as_deref().unwrap_or_default()),
        Some(_) => match remote.call(member, request, on_event).await {
            Ok(_) => return,
            Err(error) => format!("{error:#}"),
        },
    };
    print_error_line(format!("zkd: {} is not being traced: {}", Safe(&member.name()), Safe(&why)));
    output.borrow_mut().failed.push(member.name());
}

#[derive(Default)]
struct TraceOutput {
    json: bool,
    limit: u64,
    /// Items that have arrived and are not printed yet.
    waiting: Vec<Value>,
    /// By member: the time of the last event for which there was no room, ms, and their number.
    overflow: HashMap<Option<u64>, (i64, u64)>,
    /// The latest time among the items that have waited for at least [`SORTING_DELAY`], ms.
    settled_ms: i64,
    columns: GrowingTable,
    /// Whether the reader of standard output is gone.
    is_closed: bool,
    /// The number of members that have begun to trace, and the names of those that could not go on.
    begun: usize,
    failed: Vec<String>,
    shown: u64,
    dropped: u64,
    /// The number of events by session, member, client address and user.
    by_client: HashMap<[String; 4], u64>,
}

fn time_of(item: &Value) -> i64 {
    item["time_ms"].as_i64().unwrap_or_default()
}

impl TraceOutput {
    const fn is_over(&self) -> bool {
        self.is_closed || self.shown >= self.limit
    }

    fn receive(&mut self, item: Value) {
        if self.waiting.len() < WAITING_MAX || item["kind"] == "dropped" {
            self.waiting.push(item);
        } else {
            let (time_ms, count) = self.overflow.entry(item["member"].as_u64()).or_default();
            (*time_ms, *count) = (time_of(&item), *count + 1);
        }
    }

    /// The text of the items that had arrived by the last call, and of those that are earlier than any of them; or of `all`. It
    /// takes at most [`BATCH_MAX`].
    fn take_text(&mut self, all: bool) -> String {
        self.waiting.extend(self.overflow.drain().map(|(member, (time_ms, count))| {
            json!({ "time_ms": time_ms, "member": member, "kind": "dropped", "count": count })
        }));
        self.waiting.sort_by_key(time_of);
        let settled = self.waiting.partition_point(|item| all || time_of(item) <= self.settled_ms);
        let later = self.waiting.split_off(settled.min(BATCH_MAX));
        self.settled_ms = later.last().map_or(i64::MIN, time_of);
        let (mut text, mut rows) = (String::new(), Vec::new());
        for item in std::mem::replace(&mut self.waiting, later) {
            if self.is_over() {
                break;
            }
            let row = self.count(&item);
            if self.json {
                text += &json_line(&item).unwrap_or_default();
            } else {
                rows.extend(row);
            }
        }
        text + &self.columns.lines(rows)
    }

    /// Counts an item, and returns its row.
    fn count(&mut self, item: &Value) -> Option<Vec<String>> {
        let time = values::show_time(time_of(item));
        let time = time.split_once(' ').map_or(&*time, |(_date, time)| time).to_owned();
        let member = cell(item["member"].as_u64());
        if item["kind"] == "dropped" {
            let count = item["count"].as_u64().unwrap_or_default();
            self.dropped = self.dropped.saturating_add(count);
            return Some(vec![time, member, format!("(events dropped: {count})")]);
        }
        // A later release may have other kinds of items.
        let line = TraceLine::deserialize(item).ok()?;
        self.shown += 1;
        let has_client = line.client.is_some();
        let (session, client, user) = (cell(line.session), cell(line.client), cell(line.user));
        let within = line.within.map_or_else(String::new, |within| within + "/");
        let operation = format!("{within}{}{}", line.operation, if line.watch { "+watch" } else { "" });
        let (result, bytes, latency) = (cell(line.result), cell(line.bytes), cell(line.latency_ms));
        let key = [session.clone(), member.clone(), client.clone(), user.clone()];
        if has_client && (self.by_client.len() < SESSIONS_MAX || self.by_client.contains_key(&key)) {
            *self.by_client.entry(key).or_default() += 1;
        }
        Some(vec![time, member, session, client, user, operation, result, bytes, latency, line.path])
    }

    fn summary(&self, has_timed_out: bool) -> String {
        let ended = match () {
            () if self.shown >= self.limit => " at its --limit",
            () if has_timed_out && self.failed.is_empty() => " after its --duration",
            () => "",
        };
        let mut text = format!("The trace has ended{ended}. Events shown: {}.", self.shown);
        if self.dropped > 0 {
            text += &format!(" Dropped: {}; to see more, narrow the path, use --only, or raise --rate.", self.dropped);
        }
        if !self.failed.is_empty() {
            text += &format!(" It is incomplete for {}.", Safe(&self.failed.join(", ")));
        }
        let mut busiest: Vec<_> = self.by_client.iter().collect();
        busiest.sort_unstable_by_key(|(client, count)| (std::cmp::Reverse(**count), *client));
        let rows =
            busiest.into_iter().take(BUSIEST_SHOWN).map(|(client, count)| [&[count.to_string()], &client[..]].concat());
        let header = ["EVENTS", "SESSION", "MEMBER", "CLIENT", "USER"].map(str::to_owned).to_vec();
        let table: Vec<_> = std::iter::once(header).chain(rows).collect();
        if table.len() > 1 {
            format!("{text}\nThe busiest sessions among the events shown:\n{}", align(&table))
        } else {
            text
        }
    }
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A table whose later rows are not known yet. Its columns grow when they must.
#[derive(Default)]
struct GrowingTable {
    /// Empty until the header is printed.
    widths: Vec<usize>,
}

impl GrowingTable {
    /// The last cell of a row can have any length.
    fn lines(&mut self, mut rows: Vec<Vec<String>>) -> String {
        if self.widths.is_empty() && !rows.is_empty() {
            rows.insert(0, COLUMNS.map(|(title, _)| title.to_owned()).to_vec());
            self.widths = COLUMNS.map(|(_, width)| width).to_vec();
        }
        rows.iter_mut().flatten().for_each(|cell| *cell = Safe(cell).to_string());
        for (_, cells) in rows.iter().filter_map(|row| row.split_last()) {
            for (cell, width) in cells.iter().zip(&mut self.widths) {
                *width = display_width(cell).min(COLUMN_WIDTH_MAX).max(*width);
            }
        }
        let mut text = String::new();
        for (last, cells) in rows.iter().filter_map(|row| row.split_last()) {
            for (cell, width) in cells.iter().zip(&self.widths) {
                text.extend([&**cell, &" ".repeat(width.saturating_sub(display_width(cell)) + 2)]);
            }
            text.extend([&**last, "\n"]);
        }
        text
    }
}
