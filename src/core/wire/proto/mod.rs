//! The client protocol: opcodes, error codes and the records of all operations (client-protocol.md).
//!
//! This module only encodes and decodes. `database::pipeline` and `database::tree` execute the operations.

mod acl;
mod clickhouse;
mod connect;
mod error;
mod keeper_framing;
mod multi;
mod network;
mod op;
mod reply;
mod request;
mod stat;
mod stored_acl;

pub use acl::{Acl, AclBytes, ClientInfo, OPEN_ACL, Perms, READ_ACL};
pub use clickhouse::{
    API_VERSION, API_VERSION_PATH, Check, ChildFilter, Condition, FEATURE_FLAGS_PATH, Feature, List, ListRecursive,
    ListSelection, MAX_REQUEST_SIZE_PATH, RemoveRecursive, feature_flags, needs_clickhouse_leader,
};
pub use connect::{ConnectRequest, ConnectResponse, PASSWORD_LENGTH};
pub use error::ErrorCode;
pub use keeper_framing::{KeeperFraming, KeeperHandshake, MissingXid};
pub use multi::{MultiHeader, MultiOp};
pub use network::Network;
pub use op::{OpCode, OpKind};
pub use reply::{EventType, ReplyHeader, end_frame, put_event, start_frame, start_reply};
pub use request::{
    AddWatchMode, Auth, CheckVersion, Create, CreateFlags, Reconfig, Request, RequestHeader, SetAcl, SetData,
    SetWatches, WatchableRead, WatcherType,
};
pub use stat::Stat;
pub use stored_acl::{AclSummary, IndexedAcl, StoredAcl};
