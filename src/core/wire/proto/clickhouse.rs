//! ClickHouse Keeper's extensions to the client protocol: the feature flags, and the records of the additional requests.
//!
//! A client discovers the features by reading two znodes. They are not in the tree: see `database::pipeline::read`.

use std::borrow::Cow;

use super::error::ErrorCode;
use super::multi::MultiOp;
use super::op::OpCode;
use super::request::{CheckVersion, Create, Request};
use super::stat::Stat;
use crate::wire::jute::{JuteError, Parsed, boolean, byte, fail, int, text, ustring};

/// The feature flags, one bit each.
pub const FEATURE_FLAGS_PATH: &str = "/keeper/feature_flags";
/// The number of an older protocol, for clients that do not know the feature flags.
pub const API_VERSION_PATH: &str = "/keeper/api_version";
/// The longest request that the server accepts, bytes.
pub const MAX_REQUEST_SIZE_PATH: &str = "/keeper/max_request_size";

/// Filtered lists and multiRead. ClickHouse Keeper reports the same version.
pub const API_VERSION: &str = "2";

/// The only form of the record of listWithOptions so far.
const LIST_OPTIONS_VERSION: i32 = 1;

/// A feature of ClickHouse Keeper. The number is the position of its flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    /// `filteredList`: only persistent or only ephemeral children.
    FilteredList = 0,
    /// `multiRead`, also with requests that Apache does not allow in it.
    MultiRead = 1,
    /// `checkNotExists`.
    CheckNotExists = 2,
    /// `createIfNotExists`.
    CreateIfNotExists = 3,
    /// `removeRecursive`.
    RemoveRecursive = 4,
    /// The parts of a multiRead can set watches.
    MultiWatches = 5,
    /// `checkStat`.
    CheckStat = 6,
    /// `addWatch`, as in Apache.
    PersistentWatches = 7,
    /// `create2`, as in Apache.
    CreateWithStats = 8,
    /// `tryRemove`.
    TryRemove = 9,
    /// `listWithStatsAndData`.
    ListWithStatAndData = 10,
    /// `listRecursive`.
    GetChildrenRecursive = 11,
    /// `createTTL`, as in Apache.
    CreateTtl = 12,
    /// `createContainer`, as in Apache.
    CreateContainer = 13,
    /// The server reports the longest request that it accepts.
    MaxRequestSize = 14,
    /// `listWithOptions`.
    ListWithOptions = 15,
}

impl Feature {
    /// The features that work with any leader.
    pub const READS: [Self; 10] = [
        Self::FilteredList,
        Self::MultiRead,
        Self::MultiWatches,
        Self::PersistentWatches,
        Self::CreateWithStats,
        Self::ListWithStatAndData,
        Self::GetChildrenRecursive,
        Self::CreateContainer,
        Self::MaxRequestSize,
        Self::ListWithOptions,
    ];
    /// The features that the leader must have.
    pub const WRITES: [Self; 5] =
        [Self::CheckNotExists, Self::CreateIfNotExists, Self::RemoveRecursive, Self::CheckStat, Self::TryRemove];
}

/// The data of [`FEATURE_FLAGS_PATH`]. The first flag is the highest bit of the first byte.
#[must_use]
pub fn feature_flags(features: impl IntoIterator<Item = Feature>) -> [u8; 2] {
    let flags = features.into_iter().fold(0_u16, |flags, feature| flags | (0x8000 >> feature as u16));
    flags.to_be_bytes()
}

/// What a check requires of a znode, besides its version.
#[derive(Clone, PartialEq, Debug)]
pub enum Condition {
    /// It exists. This is Apache's check.
    Exists,
    /// It does not exist, or has another version.
    NotExists,
    /// It exists, and its Stat has these values. -1 matches any value.
    Stat(Box<Stat>),
}

/// check, checkNotExists, checkStat.
#[derive(Clone, PartialEq, Debug)]
pub struct Check<'a> {
    /// The path of the znode.
    pub path: Option<Cow<'a, str>>,
    /// The expected version of its data; -1 for any.
    pub version: i32,
    /// What else is required.
    pub condition: Condition,
}

impl<'a> Check<'a> {
    /// Decodes the record. `op` is one of the three opcodes.
    ///
    /// # Errors
    /// When the record is too short.
    pub fn decode(op: OpCode, input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, CheckVersion { path, version }) = CheckVersion::decode(input)?;
        let (input, condition) = match op {
            OpCode::CHECK_NOT_EXISTS => (input, Condition::NotExists),
            OpCode::CHECK_STAT => {
                let (input, stat) = Stat::decode(input)?;
                (input, Condition::Stat(Box::new(stat)))
            }
            _ => (input, Condition::Exists),
        };
        Ok((input, Self { path, version, condition }))
    }

    /// The opcode of this check.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self.condition {
            Condition::Exists => OpCode::CHECK,
            Condition::NotExists => OpCode::CHECK_NOT_EXISTS,
            Condition::Stat(_) => OpCode::CHECK_STAT,
        }
    }

    /// Checks a znode, or that there is none.
    ///
    /// # Errors
    /// The code that the client gets if the check fails.
    pub fn verify(&self, znode: Option<&Stat>) -> Result<(), ErrorCode> {
        let has_version = |znode: &Stat| self.version == -1 || self.version == znode.version;
        match (&self.condition, znode) {
            (Condition::NotExists, Some(znode)) if has_version(znode) => Err(ErrorCode::NODE_EXISTS),
            (Condition::NotExists, _) => Ok(()),
            (_, None) => Err(ErrorCode::NO_NODE),
            (_, Some(znode)) if !has_version(znode) => Err(ErrorCode::BAD_VERSION),
            (Condition::Stat(wanted), Some(znode)) if !matches(wanted, znode) => Err(ErrorCode::BAD_VERSION),
            (Condition::Exists | Condition::Stat(_), Some(_)) => Ok(()),
        }
    }
}

/// Whether a Stat has the wanted values.
fn matches(wanted: &Stat, stat: &Stat) -> bool {
    let is = |wanted: i64, value: i64| wanted == -1 || wanted == value;
    is(wanted.czxid, stat.czxid)
        && is(wanted.mzxid, stat.mzxid)
        && is(wanted.ctime, stat.ctime)
        && is(wanted.mtime, stat.mtime)
        && is(wanted.version.into(), stat.version.into())
        && is(wanted.cversion.into(), stat.cversion.into())
        && is(wanted.aversion.into(), stat.aversion.into())
        && is(wanted.ephemeral_owner, stat.ephemeral_owner)
        && is(wanted.data_length.into(), stat.data_length.into())
        && is(wanted.num_children.into(), stat.num_children.into())
        && is(wanted.pzxid, stat.pzxid)
}

/// removeRecursive: deletes a znode with everything below it.
#[derive(Clone, PartialEq, Debug)]
pub struct RemoveRecursive<'a> {
    /// The path of the znode.
    pub path: Option<Cow<'a, str>>,
    /// If there are more znodes, none is deleted.
    pub znodes_max: u32,
}

/// Which children a list contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChildFilter {
    /// All.
    All,
    /// Those that are not ephemeral.
    Persistent,
    /// The ephemeral ones.
    Ephemeral,
}

/// Which of the znodes that pass the filter a listWithOptions wants. The other lists want all children.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ListSelection {
    /// Whether to list everything below the parent, and not only its children.
    pub recursive: bool,
    /// The maximum number of znodes in the response; 0 is no limit.
    pub znodes_max: u32,
    /// Whether to choose the znodes at random.
    pub shuffle: bool,
}

/// filteredList, listWithStatsAndData, listWithOptions.
#[derive(Clone, PartialEq, Debug)]
pub struct List<'a> {
    /// One of the three opcodes.
    pub op: OpCode,
    /// The path of the parent.
    pub path: Cow<'a, str>,
    /// Whether to leave a one-shot watch on the children. A recursive list cannot do that.
    pub watch: bool,
    /// Which children.
    pub filter: ChildFilter,
    /// Whether the response has the Stat of each child.
    pub with_stat: bool,
    /// Whether the response has the data of each child.
    pub with_data: bool,
    /// Which of them.
    pub selection: ListSelection,
}

impl<'a> List<'a> {
    fn decode(op: OpCode, input: &'a [u8]) -> Parsed<'a, Self> {
        let has_options = op == OpCode::LIST_WITH_OPTIONS;
        let input = if has_options { list_options_version(input)?.0 } else { input };
        let (input, path) = text(input)?;
        let (input, watch) = boolean(input)?;
        let (input, filter) = byte(input)?;
        let filter = match filter {
            0 => ChildFilter::All,
            1 => ChildFilter::Persistent,
            2 => ChildFilter::Ephemeral,
            other => return fail(JuteError::Value(other.into())),
        };
        let list =
            Self { op, path, watch, filter, with_stat: false, with_data: false, selection: ListSelection::default() };
        if op == OpCode::FILTERED_LIST {
            return Ok((input, list));
        }
        let (input, with_stat) = boolean(input)?;
        let (input, with_data) = boolean(input)?;
        let (input, selection) = if has_options { ListSelection::decode(input)? } else { (input, list.selection) };
        Ok((input, Self { with_stat, with_data, selection, ..list }))
    }
}

fn list_options_version(input: &[u8]) -> Parsed<'_, i32> {
    match int(input)? {
        (input, LIST_OPTIONS_VERSION) => Ok((input, LIST_OPTIONS_VERSION)),
        (_, other) => fail(JuteError::Value(other)),
    }
}

impl ListSelection {
    fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, recursive) = boolean(input)?;
        let (input, znodes_max) = int(input)?;
        let (input, shuffle) = boolean(input)?;
        Ok((input, Self { recursive, znodes_max: znodes_max.cast_unsigned(), shuffle }))
    }
}

/// listRecursive: the paths of everything below a znode.
#[derive(Clone, PartialEq, Debug)]
pub struct ListRecursive<'a> {
    /// The path of the znode.
    pub path: Cow<'a, str>,
    /// The maximum number of paths in the response.
    pub paths_max: u32,
}

/// Decodes a request that ClickHouse adds.
pub(super) fn decode(op: OpCode, input: &[u8]) -> Parsed<'_, Request<'_>> {
    match op {
        OpCode::FILTERED_LIST | OpCode::LIST_WITH_STATS_AND_DATA | OpCode::LIST_WITH_OPTIONS => {
            let (input, list) = List::decode(op, input)?;
            Ok((input, Request::List(list)))
        }
        OpCode::LIST_RECURSIVE => {
            let (input, path) = text(input)?;
            let (input, paths_max) = int(input)?;
            Ok((input, Request::ListRecursive(ListRecursive { path, paths_max: paths_max.cast_unsigned() })))
        }
        OpCode::CHECK | OpCode::CHECK_NOT_EXISTS | OpCode::CHECK_STAT => {
            let (input, check) = Check::decode(op, input)?;
            Ok((input, Request::Check(check)))
        }
        _ => {
            let (input, write) = decode_write(op, input)?;
            Ok((input, Request::ClickHouseWrite(write)))
        }
    }
}

/// Decodes a write that ClickHouse adds. It has the same record inside and outside of a multi.
pub(super) fn decode_write(op: OpCode, input: &[u8]) -> Parsed<'_, MultiOp<'_>> {
    match op {
        OpCode::CREATE_IF_NOT_EXISTS => {
            let (input, create) = Create::decode(op, input)?;
            Ok((input, MultiOp::Create(create)))
        }
        OpCode::TRY_REMOVE => {
            let (input, delete) = CheckVersion::decode(input)?;
            Ok((input, MultiOp::TryRemove(delete)))
        }
        OpCode::REMOVE_RECURSIVE => {
            let (input, path) = ustring(input)?;
            let (input, znodes_max) = int(input)?;
            let znodes_max = znodes_max.cast_unsigned();
            Ok((input, MultiOp::RemoveRecursive(RemoveRecursive { path, znodes_max })))
        }
        OpCode(other) => fail(JuteError::Value(other)),
    }
}

/// Whether only a leader that knows what ClickHouse adds can prepare this write.
#[must_use]
pub fn needs_clickhouse_leader(op: OpCode, body: &[u8]) -> bool {
    match op {
        OpCode::CREATE_IF_NOT_EXISTS | OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE => true,
        OpCode::MULTI => match Request::decode(op, body) {
            Ok((_, Request::Multi(ops))) => ops.iter().any(MultiOp::is_clickhouse),
            Ok(_) | Err(_) => false,
        },
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::jute::JuteWrite;

    #[test]
    fn feature_flags_have_the_order_of_clickhouse() {
        assert_eq!(feature_flags([]), [0, 0]);
        assert_eq!(feature_flags([Feature::FilteredList, Feature::CreateWithStats]), [0x80, 0x80]);
        assert_eq!(feature_flags(Feature::READS), [0b1100_0101, 0b1011_0111]);
        assert_eq!(feature_flags(Feature::READS.into_iter().chain(Feature::WRITES)), [0xff, 0b1111_0111]);
    }

    #[test]
    fn a_check_tells_which_condition_fails() {
        let znode = Stat { version: 3, num_children: 2, ..Stat::default() };
        let verify = |condition: Condition, version, znode: Option<&Stat>| {
            Check { path: None, version, condition }.verify(znode).err()
        };
        assert_eq!(verify(Condition::NotExists, -1, None), None);
        assert_eq!(verify(Condition::NotExists, -1, Some(&znode)), Some(ErrorCode::NODE_EXISTS));
        assert_eq!(verify(Condition::NotExists, 3, Some(&znode)), Some(ErrorCode::NODE_EXISTS));
        assert_eq!(verify(Condition::NotExists, 2, Some(&znode)), None, "another version counts as absence");
        let any = Stat {
            czxid: -1,
            mzxid: -1,
            ctime: -1,
            mtime: -1,
            version: -1,
            cversion: -1,
            aversion: -1,
            ephemeral_owner: -1,
            data_length: -1,
            num_children: -1,
            pzxid: -1,
        };
        let with_children = |num_children| Condition::Stat(Box::new(Stat { num_children, ..any }));
        assert_eq!(verify(with_children(2), -1, Some(&znode)), None);
        assert_eq!(verify(with_children(1), -1, Some(&znode)), Some(ErrorCode::BAD_VERSION));
        assert_eq!(verify(with_children(2), 4, Some(&znode)), Some(ErrorCode::BAD_VERSION));
        assert_eq!(verify(with_children(2), -1, None), Some(ErrorCode::NO_NODE));
    }

    /// The bytes follow the `readImpl` functions in ClickHouse's ZooKeeperCommon.cpp.
    #[test]
    fn requests_have_the_layout_of_clickhouse() {
        let path = Cow::Borrowed("/a");
        let mut list = Vec::new();
        list.ustring("/a");
        list.extend_from_slice(&[1, 2]);
        let mut expected = List {
            op: OpCode::FILTERED_LIST,
            path: path.clone(),
            watch: true,
            filter: ChildFilter::Ephemeral,
            with_stat: false,
            with_data: false,
            selection: ListSelection::default(),
        };
        assert_eq!(decode(OpCode::FILTERED_LIST, &list), Ok((&[][..], Request::List(expected.clone()))));
        list.extend_from_slice(&[0, 1]);
        (expected.op, expected.with_data) = (OpCode::LIST_WITH_STATS_AND_DATA, true);
        assert_eq!(decode(OpCode::LIST_WITH_STATS_AND_DATA, &list), Ok((&[][..], Request::List(expected))));
        // ClickHouse 26.11 has written these bytes.
        let with_options = b"\0\0\0\x01\0\0\0\x02/a\0\x02\x01\0\x01\0\0\0\x07\x01";
        let expected = List {
            op: OpCode::LIST_WITH_OPTIONS,
            path: path.clone(),
            watch: false,
            filter: ChildFilter::Ephemeral,
            with_stat: true,
            with_data: false,
            selection: ListSelection { recursive: true, znodes_max: 7, shuffle: true },
        };
        assert_eq!(decode(OpCode::LIST_WITH_OPTIONS, with_options), Ok((&[][..], Request::List(expected))));
        let newer = [&[0, 0, 0, 2], &with_options[4..]].concat();
        assert!(decode(OpCode::LIST_WITH_OPTIONS, &newer).is_err(), "there is no such version");
        list[7] = 3;
        assert!(decode(OpCode::FILTERED_LIST, &list).is_err(), "there is no such filter");

        let mut limited = Vec::new();
        limited.ustring("/a");
        limited.int(-1);
        let all = ListRecursive { path: path.clone(), paths_max: u32::MAX };
        assert_eq!(decode(OpCode::LIST_RECURSIVE, &limited), Ok((&[][..], Request::ListRecursive(all))));
        let remove = MultiOp::RemoveRecursive(RemoveRecursive { path: Some(path.clone()), znodes_max: u32::MAX });
        assert_eq!(decode(OpCode::REMOVE_RECURSIVE, &limited), Ok((&[][..], Request::ClickHouseWrite(remove))));
        let remove = MultiOp::TryRemove(CheckVersion { path: Some(path), version: -1 });
        assert_eq!(decode(OpCode::TRY_REMOVE, &limited), Ok((&[][..], Request::ClickHouseWrite(remove))));
    }
}
