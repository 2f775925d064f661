//! Which names of znodes a report may show: those that its reader could find by listing children from the root, or from the
//! subtrees of its application.

use std::collections::BTreeSet;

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

    /// Whether this reader may list the children of `path`, once it knows that path.
    pub(super) fn may_list(&self, database: &Database, path: &str) -> bool {
        match (self, database.tree().find(path)) {
            (Self::Operator, _) => true,
            (Self::Client(identities), Some(znode)) => {
                database.auth().admits(identities)
                    && database.auth().allows_stored(znode.stored_acl(), Perms::READ, identities)
                    && !database.auth().hides(identities, path, PathAccess::Read)
            }
            _ => false,
        }
    }

    /// The children of `path` on the way to the subtrees of this reader's application. It knows them from its rule. There are
    /// none if the rule lets it list `path`.
    pub(super) fn branches_to_own_subtrees(&self, database: &Database, path: &str) -> BTreeSet<String> {
        let Self::Client(identities) = self else { return BTreeSet::new() };
        let auth = database.auth();
        let tops = if auth.admits(identities) { auth.own_subtrees_below(identities, path) } else { Vec::new() };
        let branch = |top: &str| Some(top.get(path.len()..)?.split('/').find(|name| !name.is_empty())?.to_owned());
        tops.into_iter().filter_map(branch).collect()
    }

    /// The first ancestor in which this reader cannot find the next name of the path; empty for the root.
    pub(super) fn hidden_below<'p>(&self, database: &Database, path: &'p str) -> Option<&'p str> {
        if matches!(self, Self::Operator) {
            return None;
        }
        let finds_name_after = |slash: usize| {
            let parent = &path[..slash.max(1)];
            let name = path[slash + 1..].split('/').next().unwrap_or_default();
            self.may_list(database, parent) || self.branches_to_own_subtrees(database, parent).contains(name)
        };
        let mut slashes = path.match_indices('/').map(|(at, _)| at).filter(|_| path != "/");
        slashes.find(|at| !finds_name_after(*at)).map(|at| &path[..at])
    }

    pub(super) fn may_name(&self, database: &Database, path: &str) -> bool {
        self.hidden_below(database, path).is_none()
    }

    /// Replaces the part of a path that this reader may not know by an ellipsis.
    pub(super) fn shorten(&self, database: &Database, path: &str) -> String {
        self.hidden_below(database, path).map_or_else(|| path.to_owned(), |parent| format!("{parent}/…"))
    }
}
