//! The request pipeline: from a client's request to its response.
//!
//! A client first asks for a session ([`session_request`]). Each later request takes this path:
//!
//! 1. `net` gives the bytes from the client's socket to its [`Intake`], which calls [`receive`] for each request that need not wait.
//! 2. A read is answered at once from the [`Database`], on the same thread ([`read`]). If the client still waits for a write,
//!    the read waits in the connection's queue until that write is answered.
//! 3. A write becomes a [`WriteRequest`] for the event loop, the task that calls the peer. A learner forwards it to its leader.
//!    The leader checks it against the tree and all proposed changes, and makes a txn ([`prepare`]).
//! 4. The txn is logged and proposed. When a quorum has it, every server applies it, in order ([`commit`]).
//! 5. Applying a txn sends the events of watches first, then the response to the client that requested it, then the responses to
//!    that client's waiting reads.
//!
//! ```text
//! socket ─► receive ─┬─ read ───────────────────────► Database ─► response
//!                    └─ write ─► event loop ─► TxnPreparer ─► log, quorum ─► InFlight::apply ─► events, response, waiting reads
//! ```
//!
//! The rules of semantics.md are in [`prepare`] for writes, and in [`read`] for all other requests.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod activity;
mod admission;
mod answer;
mod audit;
mod bulk_work;
mod client_connection;
mod commit;
mod database;
mod database_builder;
mod digest_check;
mod early_refusal;
mod forwarded;
mod intake;
mod outstanding_changes;
mod pending_usage;
mod prepare;
mod read;
mod read_tally;
mod reaper;
mod session_request;
mod shared_output;
mod statistics;
mod trace;
mod unread_answers;
mod znode_loader;

pub use activity::{Activity, BusyPaths, PathRate, RequestStage, SlowRequest, path_of_request};
pub use admission::{AdmissionControl, ClientLimits};
pub(crate) use audit::login_failed;
pub use audit::{audit_action, audit_server, logged_in};
pub use bulk_work::BulkPace;
pub use client_connection::{
    ClientConnection, ClientPortKind, ConnectionInfo, ConnectionPhase, ConnectionState, FrameArrival, LongRead,
    UnsentMemory, WriteRequest, disconnect, receive,
};
pub use commit::{Applied, InFlight, InFlightItem, Origin, SyncBarrier, SyncRequest};
pub use database::{Database, DatabaseLimits, DigestLog, DigestSample, SharedDatabase};
pub use database_builder::DatabaseBuilder;
pub use digest_check::{DigestCheck, TreeVerdict};
pub use forwarded::{ForwardedRequests, SyncOutcome};
pub use intake::{Intake, IntakeContext, IntakeOutcome, IntakePass, Wait, WaitReason};
pub use outstanding_changes::{ChangeCounts, OutstandingChanges};
pub use prepare::{
    PrepareConfig, Prepared, Requester, SEQUENCE_WARNING, TxnPreparer, makes_ephemeral, may_take_or_release_lock,
    multi_result_ops, refuse_unsafe_for_apache,
};
pub use reaper::Reaper;
pub use session_request::{SessionRequest, receive_connect_request};
pub use statistics::{ConnectionStatistics, Latency, LatencyTotals, ResponseBytes, ServerStatistics};
pub use trace::{RunningTrace, TraceEvent, TraceKind, TraceSink, TracedClient, Tracer};
pub use unread_answers::{LARGE_RESPONSE_BYTES, UNREAD_COUNTED_BYTES_MIN, UnreadResponses};
pub use znode_loader::{NewZnodeLoader, SameThreadLoader, ZnodeLoader, parse_znodes};
