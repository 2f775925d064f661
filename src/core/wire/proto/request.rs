//! The records of all requests, with their fields in the order of the protocol (client-protocol.md 5.1).
//!
//! Strings and buffers borrow from the frame. A null path is valid in the record of a write, because the write gets a zxid before it
//! fails. In a read that needs a path, it is an error here (client-protocol.md 5.3).

use std::borrow::Cow;

use bytes::BufMut;

use super::acl::AclBytes;
use super::clickhouse::{self, Check, List, ListRecursive};
use super::multi::{MultiOp, decode_multi, decode_multi_read};
use super::op::OpCode;
use crate::wire::ids::Zxid;
use crate::wire::jute::{JuteError, JuteWrite, Parsed, boolean, buffer, fail, int, long, text, ustring, vector};

/// The header of every request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestHeader {
    /// The client's number of the request. The reply has the same.
    pub xid: i32,
    /// The operation.
    pub op: OpCode,
}

impl RequestHeader {
    /// Decodes the header.
    ///
    /// # Errors
    /// When it is too short.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, xid) = int(input)?;
        let (input, op) = int(input)?;
        Ok((input, Self { xid, op: OpCode(op) }))
    }

    /// Encodes the header.
    pub fn encode(self, out: &mut impl BufMut) {
        out.int(self.xid);
        out.int(self.op.0);
    }
}

/// The decoded flags of a create (client-protocol.md 5.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CreateFlags {
    /// Deleted when its session ends.
    pub ephemeral: bool,
    /// Gets a number after its name.
    pub sequential: bool,
    /// Deleted some time after its last child (flags 4).
    pub container: bool,
    /// Deleted when it was not changed for some time (flags 5 and 6).
    pub ttl: bool,
}

/// create, create2, createContainer and createTTL. Their records are the same, but only the last one has a TTL.
#[derive(Clone, PartialEq, Debug)]
pub struct Create<'a> {
    /// One of the four opcodes.
    pub op: OpCode,
    /// The path in the request. A sequential znode gets a suffix.
    pub path: Option<Cow<'a, str>>,
    /// The data, which may be null.
    pub data: Option<&'a [u8]>,
    /// The ACL, encoded.
    pub acl: AclBytes<'a>,
    /// The kind of znode, as a number; see [`Create::mode`].
    pub flags: i32,
    /// Time to live in ms; -1 except for createTTL.
    pub ttl_ms: i64,
}

impl<'a> Create<'a> {
    /// Decodes the record. `op` is one of the four opcodes.
    ///
    /// # Errors
    /// When the record is too short.
    pub fn decode(op: OpCode, input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, path) = ustring(input)?;
        let (input, data) = buffer(input)?;
        let (input, acl) = AclBytes::decode(input)?;
        let (input, flags) = int(input)?;
        let (input, ttl_ms) = if op == OpCode::CREATE_TTL { long(input)? } else { (input, -1) };
        Ok((input, Self { op, path, data, acl, flags, ttl_ms }))
    }

    /// The decoded flags; `None` if they are invalid.
    #[must_use]
    pub fn mode(&self) -> Option<CreateFlags> {
        (0..=6).contains(&self.flags).then_some(CreateFlags {
            ephemeral: matches!(self.flags, 1 | 3),
            sequential: matches!(self.flags, 2 | 3 | 6),
            container: self.flags == 4,
            ttl: matches!(self.flags, 5 | 6),
        })
    }
}

/// delete and check: a path and the expected version.
#[derive(Clone, PartialEq, Debug)]
pub struct CheckVersion<'a> {
    /// The path of the znode.
    pub path: Option<Cow<'a, str>>,
    /// The expected version of its data; -1 for any.
    pub version: i32,
}

impl<'a> CheckVersion<'a> {
    /// Decodes the record.
    ///
    /// # Errors
    /// When the record is too short.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, path) = ustring(input)?;
        let (input, version) = int(input)?;
        Ok((input, Self { path, version }))
    }
}

/// setData.
#[derive(Clone, PartialEq, Debug)]
pub struct SetData<'a> {
    /// The path of the znode.
    pub path: Option<Cow<'a, str>>,
    /// The new data, which may be null.
    pub data: Option<&'a [u8]>,
    /// The expected version of the old data; -1 for any.
    pub version: i32,
}

impl<'a> SetData<'a> {
    /// Decodes the record.
    ///
    /// # Errors
    /// When the record is too short.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, path) = ustring(input)?;
        let (input, data) = buffer(input)?;
        let (input, version) = int(input)?;
        Ok((input, Self { path, data, version }))
    }
}

/// setACL.
#[derive(Clone, PartialEq, Debug)]
pub struct SetAcl<'a> {
    /// The path of the znode.
    pub path: Option<Cow<'a, str>>,
    /// The new ACL, encoded.
    pub acl: AclBytes<'a>,
    /// The expected version of the old ACL; -1 for any.
    pub version: i32,
}

/// exists, getData, getChildren and getChildren2: a path, and whether to leave a watch.
#[derive(Clone, PartialEq, Debug)]
pub struct WatchableRead<'a> {
    /// The path of the znode.
    pub path: Cow<'a, str>,
    /// Whether to leave a one-shot watch.
    pub watch: bool,
}

/// The kinds of watches that checkWatches and removeWatches look for (semantics.md 6.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatcherType {
    /// One-shot child watches.
    Children,
    /// One-shot data watches.
    Data,
    /// All watches.
    Any,
    /// Persistent watches.
    Persistent,
    /// Persistent recursive watches.
    PersistentRecursive,
}

/// The kinds of watch that addWatch sets (semantics.md 6).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddWatchMode {
    /// On one znode: its data and its children.
    Persistent,
    /// On a znode and everything below it.
    PersistentRecursive,
}

/// setWatches and setWatches2: the watches that a client sets again after it has connected again.
#[derive(Clone, PartialEq, Debug)]
pub struct SetWatches<'a> {
    /// The newest zxid that the client had seen.
    pub relative_zxid: Zxid,
    /// Watches on data of znodes that existed.
    pub data: Vec<Cow<'a, str>>,
    /// Watches on znodes that did not exist.
    pub exist: Vec<Cow<'a, str>>,
    /// Watches on children.
    pub child: Vec<Cow<'a, str>>,
    /// Persistent watches; empty from setWatches.
    pub persistent: Vec<Cow<'a, str>>,
    /// Persistent recursive watches; empty from setWatches.
    pub persistent_recursive: Vec<Cow<'a, str>>,
}

impl<'a> SetWatches<'a> {
    fn decode(op: OpCode, input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, relative_zxid) = long(input)?;
        let (input, data) = paths(input)?;
        let (input, exist) = paths(input)?;
        let (input, child) = paths(input)?;
        let (input, persistent, persistent_recursive) = if op == OpCode::SET_WATCHES2 {
            let (input, persistent) = paths(input)?;
            let (input, recursive) = paths(input)?;
            (input, persistent, recursive)
        } else {
            (input, Vec::new(), Vec::new())
        };
        let relative_zxid = Zxid(relative_zxid);
        Ok((input, Self { relative_zxid, data, exist, child, persistent, persistent_recursive }))
    }
}

/// Decodes a vector of paths. Neither the vector nor a path may be null.
fn paths(input: &[u8]) -> Parsed<'_, Vec<Cow<'_, str>>> {
    match vector(text)(input)? {
        (input, Some(paths)) => Ok((input, paths)),
        (_, None) => fail(JuteError::Null),
    }
}

/// An auth packet.
#[derive(Clone, PartialEq, Debug)]
pub struct Auth<'a> {
    /// The authentication scheme.
    pub scheme: Option<Cow<'a, str>>,
    /// The credentials, in the form of the scheme.
    pub auth: Option<&'a [u8]>,
}

impl<'a> Auth<'a> {
    /// Decodes the record. Its first field, `type`, is ignored.
    ///
    /// # Errors
    /// When the record is too short.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, _type) = int(input)?;
        let (input, scheme) = ustring(input)?;
        let (input, auth) = buffer(input)?;
        Ok((input, Self { scheme, auth }))
    }
}

/// reconfig.
#[derive(Clone, PartialEq, Debug)]
pub struct Reconfig<'a> {
    /// Servers to add, separated by commas.
    pub joining: Option<Cow<'a, str>>,
    /// Ids of servers to remove, separated by commas.
    pub leaving: Option<Cow<'a, str>>,
    /// A new list of all servers, in place of changes.
    pub new_members: Option<Cow<'a, str>>,
    /// The expected version of the old configuration; -1 for any.
    pub config_id: i64,
}

/// A decoded request.
#[derive(Clone, PartialEq, Debug)]
pub enum Request<'a> {
    /// create, create2, createContainer, createTTL.
    Create(Create<'a>),
    /// delete.
    Delete(CheckVersion<'a>),
    /// exists.
    Exists(WatchableRead<'a>),
    /// getData.
    GetData(WatchableRead<'a>),
    /// setData.
    SetData(SetData<'a>),
    /// getACL.
    GetAcl(Cow<'a, str>),
    /// setACL.
    SetAcl(SetAcl<'a>),
    /// getChildren.
    GetChildren(WatchableRead<'a>),
    /// getChildren2.
    GetChildren2(WatchableRead<'a>),
    /// sync. The path has no effect, and may be null.
    Sync(Option<Cow<'a, str>>),
    /// ping.
    Ping,
    /// multi.
    Multi(Vec<MultiOp<'a>>),
    /// multiRead.
    MultiRead(Vec<Request<'a>>),
    /// A multiRead that contains only writes. It is refused, but its reply has an empty list after the error (client-protocol.md 4).
    MultiReadOfWrites,
    /// reconfig.
    Reconfig(Reconfig<'a>),
    /// checkWatches. A null path matches no watch.
    CheckWatches(Option<Cow<'a, str>>, WatcherType),
    /// removeWatches. A null path matches no watch.
    RemoveWatches(Option<Cow<'a, str>>, WatcherType),
    /// setWatches, setWatches2.
    SetWatches(SetWatches<'a>),
    /// getEphemerals. A null prefix matches all.
    GetEphemerals(Option<Cow<'a, str>>),
    /// getAllChildrenNumber.
    GetAllChildrenNumber(Cow<'a, str>),
    /// addWatch.
    AddWatch(Cow<'a, str>, AddWatchMode),
    /// whoAmI.
    WhoAmI,
    /// closeSession.
    CloseSession,
    /// filteredList, listWithStatsAndData.
    List(List<'a>),
    /// listRecursive.
    ListRecursive(ListRecursive<'a>),
    /// A check outside of a multi. It changes nothing, so it is a read.
    Check(Check<'a>),
    /// createIfNotExists, tryRemove or removeRecursive.
    ClickHouseWrite(MultiOp<'a>),
}

impl<'a> Request<'a> {
    /// The path of a request for data, a Stat or children.
    #[must_use]
    pub fn read_path(&self) -> Option<&str> {
        match self {
            Self::Exists(read) | Self::GetData(read) | Self::GetChildren(read) | Self::GetChildren2(read) => {
                Some(&read.path)
            }
            Self::List(list) => Some(&list.path),
            _ => None,
        }
    }

    /// Decodes the record of `op`. More bytes after it are ignored (client-protocol.md 1).
    ///
    /// # Errors
    /// When the record is too short, a field is invalid or must not be null, or clients may not send `op`.
    pub fn decode(op: OpCode, input: &'a [u8]) -> Parsed<'a, Self> {
        match op {
            OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => {
                let (input, create) = Create::decode(op, input)?;
                Ok((input, Self::Create(create)))
            }
            OpCode::DELETE => {
                let (input, delete) = CheckVersion::decode(input)?;
                Ok((input, Self::Delete(delete)))
            }
            OpCode::EXISTS => watching(input, Self::Exists),
            OpCode::GET_DATA => watching(input, Self::GetData),
            OpCode::GET_CHILDREN => watching(input, Self::GetChildren),
            OpCode::GET_CHILDREN2 => watching(input, Self::GetChildren2),
            OpCode::SET_DATA => {
                let (input, set_data) = SetData::decode(input)?;
                Ok((input, Self::SetData(set_data)))
            }
            OpCode::GET_ACL => {
                let (input, path) = text(input)?;
                Ok((input, Self::GetAcl(path)))
            }
            OpCode::SET_ACL => {
                let (input, path) = ustring(input)?;
                let (input, acl) = AclBytes::decode(input)?;
                let (input, version) = int(input)?;
                Ok((input, Self::SetAcl(SetAcl { path, acl, version })))
            }
            OpCode::SYNC => {
                let (input, path) = ustring(input)?;
                Ok((input, Self::Sync(path)))
            }
            OpCode::PING => Ok((input, Self::Ping)),
            OpCode::MULTI => {
                let (input, ops) = decode_multi(input)?;
                Ok((input, Self::Multi(ops)))
            }
            OpCode::MULTI_READ => match decode_multi_read(input) {
                Ok((input, ops)) => Ok((input, Self::MultiRead(ops))),
                Err(error) => match decode_multi(input) {
                    Ok((input, _)) => Ok((input, Self::MultiReadOfWrites)),
                    Err(_) => Err(error),
                },
            },
            OpCode::RECONFIG => {
                let (input, joining) = ustring(input)?;
                let (input, leaving) = ustring(input)?;
                let (input, new_members) = ustring(input)?;
                let (input, config_id) = long(input)?;
                Ok((input, Self::Reconfig(Reconfig { joining, leaving, new_members, config_id })))
            }
            OpCode::CHECK_WATCHES => {
                let (input, (path, kind)) = watcher(input)?;
                Ok((input, Self::CheckWatches(path, kind)))
            }
            OpCode::REMOVE_WATCHES => {
                let (input, (path, kind)) = watcher(input)?;
                Ok((input, Self::RemoveWatches(path, kind)))
            }
            OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => {
                let (input, watches) = SetWatches::decode(op, input)?;
                Ok((input, Self::SetWatches(watches)))
            }
            OpCode::GET_EPHEMERALS => {
                let (input, prefix) = ustring(input)?;
                Ok((input, Self::GetEphemerals(prefix)))
            }
            OpCode::GET_ALL_CHILDREN_NUMBER => {
                let (input, path) = text(input)?;
                Ok((input, Self::GetAllChildrenNumber(path)))
            }
            OpCode::ADD_WATCH => {
                let (input, path) = text(input)?;
                let (input, mode) = int(input)?;
                match mode {
                    0 => Ok((input, Self::AddWatch(path, AddWatchMode::Persistent))),
                    1 => Ok((input, Self::AddWatch(path, AddWatchMode::PersistentRecursive))),
                    other => fail(JuteError::Value(other)),
                }
            }
            OpCode::WHO_AM_I => Ok((input, Self::WhoAmI)),
            OpCode::CLOSE_SESSION => Ok((input, Self::CloseSession)),
            other => clickhouse::decode(other, input),
        }
    }
}

fn watching<'a>(input: &'a [u8], request: impl Fn(WatchableRead<'a>) -> Request<'a>) -> Parsed<'a, Request<'a>> {
    let (input, path) = text(input)?;
    let (input, watch) = boolean(input)?;
    Ok((input, request(WatchableRead { path, watch })))
}

type Watcher<'a> = (Option<Cow<'a, str>>, WatcherType);

fn watcher(input: &[u8]) -> Parsed<'_, Watcher<'_>> {
    let (input, path) = ustring(input)?;
    let (input, kind) = int(input)?;
    let kind = match kind {
        1 => WatcherType::Children,
        2 => WatcherType::Data,
        3 => WatcherType::Any,
        4 => WatcherType::Persistent,
        5 => WatcherType::PersistentRecursive,
        other => return fail(JuteError::Value(other)),
    };
    Ok((input, (path, kind)))
}
