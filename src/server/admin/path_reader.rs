//! Which names of znodes a report may show: those that its reader could find by listing children from the root.

use zkd_core::database::auth::{Identities, PathAccess};
use zkd_core::database::pipeline::Database;
use zkd_core::wire::proto::Perms;

#[derive(Clone, Debug)]
pub(super) enum PathReader {
    /// It cannot open a session.
    Outsider,
    Client(Identities),
    Operator,
}

impl PathReader {
    /// A client without any identity.
    pub(super) fn anybody() -> Self {
        Self::Client(Identities::default())
    }

    /// The first ancestor whose children this reader cannot list; empty for the root.
    pub(super) fn hidden_below<'p>(&self, database: &Database, path: &'p str) -> Option<&'p str> {
        if matches!(self, Self::Operator) {
            return None;
        }
        let may_list = |parent: &str| match (self, database.tree().find(parent)) {
            (Self::Client(identities), Some(znode)) => {
                database.auth().admits(identities)
                    && database.auth().allows_stored(znode.stored_acl(), Perms::READ, identities)
                    && !database.auth().hides(identities, parent, PathAccess::Read)
            }
            _ => false,
        };
        let mut ends = path.match_indices('/').map(|(at, _)| at).filter(|_| path != "/");
        ends.find(|at| !may_list(&path[..1.max(*at)])).map(|at| &path[..at])
    }

    pub(super) fn may_name(&self, database: &Database, path: &str) -> bool {
        self.hidden_below(database, path).is_none()
    }

    /// Replaces the part of a path that this reader may not know by an ellipsis.
    pub(super) fn shorten(&self, database: &Database, path: &str) -> String {
        self.hidden_below(database, path).map_or_else(|| path.to_owned(), |parent| format!("{parent}/…"))
    }
}
