//! Authentication of a client connection: the requests `auth` and `sasl`. They are answered at once, ahead of any queued
//! requests (client-protocol.md 9.1).

use super::{ClientConnection, ConnectionState};
use crate::database::auth::sasl::{LoginContext, SaslError};
use crate::database::auth::{ApplicableRules, Identities, Identity, IntendedEnsemble, KEY};
use crate::database::pipeline::early_refusal::log_too_large;
use crate::database::pipeline::statistics::RequestTimes;
use crate::database::pipeline::{Database, login_failed};
use crate::time::WallTime;
use crate::wire::ids::Zxid;
use crate::wire::jute::JuteWrite;
use crate::wire::kerberos::KerberosError;
use crate::wire::proto::{Auth, ErrorCode, OpCode, ReplyHeader, RequestHeader};

/// The maximum total size of one connection's identities, bytes.
const IDENTITY_BYTES_MAX: usize = 64 << 10;

impl ConnectionState {
    /// Adds identities that the client has proven. Returns false if it is locked out, or would have too many: each of its
    /// writes carries them all.
    fn prove(&mut self, database: &Database, new: Vec<Identity>) -> bool {
        let new = new.into_iter().filter(|identity| !self.identities.contains(identity));
        let all: Identities = self.identities.iter().cloned().chain(new).collect();
        let bytes = all.iter().map(|identity| identity.id.len()).sum();
        if bytes > IDENTITY_BYTES_MAX {
            log_too_large(
                database.overload(),
                "",
                bytes,
                "the identities of a connection are limited to 64 KiB in total",
            );
            return false;
        }
        if database.auth().is_locked_out(&all) {
            return false;
        }
        self.identities = all;
        self.applicable_rules = ApplicableRules::Unknown;
        self.applicable_rules_version = 0;
        true
    }
}

/// Handles an `auth` or `sasl` request.
pub(super) fn authenticate(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    header: RequestHeader,
    body: &[u8],
    wall: WallTime,
) {
    if header.op == OpCode::SASL {
        if let Ok((_, Some(token))) = crate::wire::jute::buffer(body) {
            answer_sasl(database, connection, state, header.xid, token, wall);
        } else {
            state.abort();
        }
    } else if let Ok((_, auth)) = Auth::decode(body) {
        answer_auth(database, connection, state, header, &auth);
    } else {
        state.abort();
    }
}

fn answer_auth(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    header: RequestHeader,
    auth: &Auth<'_>,
) {
    let reply = |state: &mut ConnectionState, error| {
        let times = RequestTimes::unmeasured(header.op);
        state.push_reply(&connection.statistics, None, times, connection_reply(header.xid, error), |_| ());
    };
    // Such a request proves no identity. It only makes sure that the client has reached the right ensemble.
    if let Some(meant) = database.auth().intended_ensemble(auth) {
        connection.statistics.count_ensemble_check(meant);
        if meant == IntendedEnsemble::Another {
            state.abort();
        } else {
            reply(state, ErrorCode::OK);
        }
        return;
    }
    let proven = match auth.scheme.as_deref() {
        Some(KEY) => database.auth().authenticate_by_key(auth, database.tree()),
        _ => database.auth().authenticate(auth, connection.ip, &state.identities),
    };
    if let Some(new) = proven
        && state.prove(database, new)
    {
        reply(state, ErrorCode::OK);
    } else {
        reply(state, ErrorCode::AUTH_FAILED);
        login_failed(connection.address(), auth.scheme.as_deref().unwrap_or_default(), "the credentials are not valid");
        state.close_after_sending();
    }
}

fn answer_sasl(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    xid: i32,
    token: &[u8],
    wall: WallTime,
) {
    // A connection has one login, so its number serves as the number of the login.
    let context = LoginContext { wall, number: connection.id.0 };
    let exchange = state.queue.get_or_insert_default().sasl.get_or_insert_default();
    let answer = database.auth().answer_sasl(exchange, token, context);
    if let Some(reason) = answer.failure {
        login_failed(connection.address(), "sasl", &reason.with_advice());
        // Client libraries give up for good after AuthFailed, but try again after a connection loss.
        if matches!(reason, SaslError::Kerberos(KerberosError::TooManyLogins)) {
            state.abort();
            return;
        }
    }
    let is_accepted = state.prove(database, answer.identities);
    let error = if is_accepted { answer.error } else { ErrorCode::AUTH_FAILED };
    let times = RequestTimes::unmeasured(OpCode::SASL);
    let reply = connection_reply(xid, error);
    state.push_reply(&connection.statistics, None, times, reply, |out| out.buffer(answer.token.as_deref()));
    if error != ErrorCode::OK {
        state.close_after_sending();
    }
}

/// The reply header of a request that concerns the connection and not the database: its zxid is 0.
pub(super) const fn connection_reply(xid: i32, error: ErrorCode) -> ReplyHeader {
    ReplyHeader { xid, zxid: Zxid::ZERO, error }
}
