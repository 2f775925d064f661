//! The lists of `zkd top` and their columns.

pub(super) use zkd_client::admin_api::top::TopRow;

use super::columns::{Column, Room};

/// One list in the admin server's response to `top`.
pub(super) struct ListSpec {
    /// Its key in the response.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) columns: &'static [Column],
}

const CLIENT: Column = Column::new("address", "CLIENT", Room::Whole);
const SESSION: Column = Column::new("session", "SESSION", Room::Optional(2));
const USER: Column = Column::new("user", "USER", Room::OptionalText(1));
const PATH: Column = Column::new("path", "PATH", Room::Text);
const REQUESTS: Column = Column::new("requests", "REQUESTS/S", Room::Whole);
const BYTES: Column = Column::new("bytes", "BYTES/S", Room::Optional(0));
/// Shown only for an ensemble.
pub(super) const MEMBER: Column = Column::new("member", "MEMBER", Room::Optional(3));

/// All lists. The first one is always on the screen.
pub(super) const LISTS: [ListSpec; 9] = [
    ListSpec {
        name: "clients",
        title: "Busiest clients",
        columns: &[CLIENT, SESSION, USER, REQUESTS, Column::new("latency_ms", "LATENCY MS", Room::Optional(0)), MEMBER],
    },
    ListSpec { name: "paths", title: "Busiest paths", columns: &[PATH, REQUESTS, BYTES] },
    ListSpec { name: "prefixes", title: "Busiest subtrees", columns: &[PATH, REQUESTS, BYTES] },
    ListSpec {
        name: "slow",
        title: "Slow requests",
        columns: &[
            Column::new("operation", "REQUEST", Room::Optional(1)),
            PATH,
            Column::new("ms", "MS", Room::Whole),
            Column::new("stage", "SLOW IN", Room::Optional(0)),
            MEMBER,
        ],
    },
    ListSpec { name: "largest", title: "Largest znodes", columns: &[PATH, Column::new("bytes", "BYTES", Room::Whole)] },
    ListSpec {
        name: "children",
        title: "Most children",
        columns: &[PATH, Column::new("children", "CHILDREN", Room::Whole)],
    },
    ListSpec {
        name: "watches",
        title: "Most watches",
        columns: &[CLIENT, SESSION, USER, Column::new("count", "WATCHES", Room::Whole), MEMBER],
    },
    ListSpec {
        name: "ephemerals",
        title: "Most ephemerals",
        columns: &[CLIENT, SESSION, USER, Column::new("count", "EPHEMERALS", Room::Whole), MEMBER],
    },
    ListSpec {
        name: "connections",
        title: "Most connections",
        columns: &[
            Column::new("address", "ADDRESS", Room::Whole),
            Column::new("count", "CONNECTIONS", Room::Whole),
            MEMBER,
        ],
    },
];
