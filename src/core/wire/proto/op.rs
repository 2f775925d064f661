//! Operation codes. The type is a struct around the number, so that unknown codes of newer clients can be logged and refused.

use std::fmt;

/// The operation of a request or a txn (client-protocol.md 5.1).
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OpCode(pub i32);

macro_rules! op_codes {
    ($($name:ident = $code:literal, $word:literal, $lop:literal;)*) => {
        impl OpCode {
            $(#[doc = concat!("`", $word, "`.")] pub const $name: OpCode = OpCode($code);)*

            /// The name of the operation in the source of Apache or ClickHouse; `None` for an unknown number.
            #[must_use]
            pub const fn name(self) -> Option<&'static str> {
                match self { $(OpCode::$name => Some($word),)* _ => None }
            }

            /// The abbreviation in the output of `cons` (ops-surface.md 1.5).
            #[must_use]
            pub const fn abbreviation(self) -> &'static str {
                match self { $(OpCode::$name => $lop,)* _ => "NA" }
            }
        }
    };
}

op_codes! {
    ERROR = -1, "error", "NA";
    CREATE_SESSION = -10, "createSession", "SESS";
    CLOSE_SESSION = -11, "closeSession", "CLOS";
    CREATE = 1, "create", "CREA";
    DELETE = 2, "delete", "DELE";
    EXISTS = 3, "exists", "EXIS";
    GET_DATA = 4, "getData", "GETD";
    SET_DATA = 5, "setData", "SETD";
    GET_ACL = 6, "getACL", "GETA";
    SET_ACL = 7, "setACL", "SETA";
    GET_CHILDREN = 8, "getChildren", "GETC";
    SYNC = 9, "sync", "SYNC";
    PING = 11, "ping", "PING";
    GET_CHILDREN2 = 12, "getChildren2", "GETC";
    CHECK = 13, "check", "CHEC";
    MULTI = 14, "multi", "MULT";
    CREATE2 = 15, "create2", "CREA";
    RECONFIG = 16, "reconfig", "RECO";
    CHECK_WATCHES = 17, "checkWatches", "CHKW";
    REMOVE_WATCHES = 18, "removeWatches", "REMW";
    CREATE_CONTAINER = 19, "createContainer", "CREA";
    DELETE_CONTAINER = 20, "deleteContainer", "DELE";
    CREATE_TTL = 21, "createTTL", "CREA";
    MULTI_READ = 22, "multiRead", "MLTR";
    AUTH = 100, "auth", "NA";
    SET_WATCHES = 101, "setWatches", "SETW";
    SASL = 102, "sasl", "NA";
    GET_EPHEMERALS = 103, "getEphemerals", "GETE";
    GET_ALL_CHILDREN_NUMBER = 104, "getAllChildrenNumber", "GETACN";
    SET_WATCHES2 = 105, "setWatches2", "STW2";
    ADD_WATCH = 106, "addWatch", "ADDW";
    WHO_AM_I = 107, "whoAmI", "HOMI";
    // ClickHouse adds these.
    FILTERED_LIST = 500, "filteredList", "GETC";
    CHECK_NOT_EXISTS = 501, "checkNotExists", "CHEC";
    CREATE_IF_NOT_EXISTS = 502, "createIfNotExists", "CREA";
    REMOVE_RECURSIVE = 503, "removeRecursive", "DELE";
    CHECK_STAT = 504, "checkStat", "CHEC";
    TRY_REMOVE = 505, "tryRemove", "DELE";
    LIST_WITH_STATS_AND_DATA = 506, "filteredListWithStatsAndData", "GETC";
    LIST_RECURSIVE = 507, "listRecursive", "GETC";
    LIST_WITH_OPTIONS = 508, "listWithOptions", "GETC";
}

/// Who answers a request of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpKind {
    /// The leader orders it and gives it a zxid.
    Write,
    /// This server answers from its tree, after earlier writes of the same session.
    Read,
    /// The connection answers at once, even if earlier requests still wait.
    Connection,
    /// Clients may not send it. They get error -6, and the connection is closed (client-protocol.md 5.2, 5.4).
    Refused,
}

impl OpCode {
    /// Who answers a request with this opcode.
    #[must_use]
    #[inline]
    pub const fn kind(self) -> OpKind {
        match self {
            Self::CREATE
            | Self::CREATE2
            | Self::CREATE_CONTAINER
            | Self::CREATE_TTL
            | Self::DELETE
            | Self::SET_DATA
            | Self::SET_ACL
            | Self::MULTI
            | Self::RECONFIG
            | Self::CREATE_IF_NOT_EXISTS
            | Self::REMOVE_RECURSIVE
            | Self::TRY_REMOVE
            | Self::CLOSE_SESSION => OpKind::Write,
            Self::EXISTS
            | Self::GET_DATA
            | Self::GET_ACL
            | Self::GET_CHILDREN
            | Self::GET_CHILDREN2
            | Self::SYNC
            | Self::PING
            | Self::CHECK_WATCHES
            | Self::REMOVE_WATCHES
            | Self::MULTI_READ
            | Self::SET_WATCHES
            | Self::SET_WATCHES2
            | Self::GET_EPHEMERALS
            | Self::GET_ALL_CHILDREN_NUMBER
            | Self::ADD_WATCH
            | Self::WHO_AM_I
            | Self::FILTERED_LIST
            | Self::CHECK_NOT_EXISTS
            | Self::CHECK_STAT
            | Self::LIST_WITH_STATS_AND_DATA
            | Self::LIST_RECURSIVE
            | Self::LIST_WITH_OPTIONS => OpKind::Read,
            Self::AUTH | Self::SASL => OpKind::Connection,
            _ => OpKind::Refused,
        }
    }
}

impl fmt::Debug for OpCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "opcode {}", self.0),
        }
    }
}
