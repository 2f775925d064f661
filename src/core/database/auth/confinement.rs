//! The rule beside the ACLs: an application may use only its subtrees, and nobody else may use those, except operators.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::{AuthConfig, DIGEST, Identity, X509};
use crate::config::{AppMode, AppRule, ApplicationConfig};
use crate::database::tree::QUOTA_LIMITS;
use crate::metrics::OverloadMetrics;
use crate::wire::path::{self, CONFIG, QUOTA_ROOT, covers};
use crate::wire::proto::{ErrorCode, EventType};

/// What a request does at a path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PathAccess {
    /// It learns the Stat, or sets a watch whose events are checked by themselves.
    Exists,
    /// It learns data, children or the ACL.
    Read,
    /// It creates the znode.
    Create,
    /// It sets the data, or deletes the znode.
    Change,
    /// It sets the ACL.
    SetAcl,
}

impl PathAccess {
    /// What a client learns from a watch event.
    #[must_use]
    pub fn of_event(event: EventType) -> Self {
        if event == EventType::ChildrenChanged { Self::Read } else { Self::Exists }
    }

    const fn verb(self) -> &'static str {
        ["see", "read", "create", "change", "set the ACL of"][self as usize]
    }
}

/// The rules, with indexes.
#[derive(Clone, Debug, Default)]
pub struct Confinement {
    /// The settings that they come from.
    pub config: ApplicationConfig,
    rules: Vec<(String, AppRule)>,
    by_id: HashMap<Box<str>, Vec<usize>, FixedState>,
    by_path: HashMap<Box<str>, Vec<usize>, FixedState>,
    path_bytes_max: usize,
    /// One bit for the first letter of each reserved path.
    initials: u64,
}

/// What a connection remembers, so that most of its reads need no look-up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum ClientStanding {
    #[default]
    Unknown,
    Operator,
    /// No rule names it.
    Outsider,
    /// The first rule that names it, as bytes that need no alignment.
    Application([u8; 2]),
}

fn initial(path: &str) -> u64 {
    1 << (path.as_bytes().get(1).unwrap_or(&0) % 64)
}

impl Confinement {
    /// Indexes the rules.
    #[must_use]
    pub fn new(config: ApplicationConfig) -> Self {
        let mut new = Self { rules: config.rules.clone().into_iter().collect(), config, ..Self::default() };
        for (index, (_, rule)) in new.rules.iter().enumerate() {
            new.by_id.entry(rule.id.as_str().into()).or_default().push(index);
            for path in &rule.paths {
                new.by_path.entry(path.as_str().into()).or_default().push(index);
                new.path_bytes_max = new.path_bytes_max.max(path.len());
                new.initials |= initial(path);
            }
        }
        new
    }

    /// Whether there is no application.
    #[must_use]
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Whether a rule does more than report.
    #[must_use]
    pub fn is_enforced(&self) -> bool {
        self.rules.iter().any(|(_, rule)| rule.mode != AppMode::Report)
    }

    fn indexes_of(&self, identities: &[Identity]) -> impl Iterator<Item = usize> + Clone {
        identities.iter().flat_map(|identity| {
            let same_id = self.by_id.get(&identity.id).into_iter().flatten().copied();
            same_id.filter(|index| *self.rules[*index].1.scheme == *identity.scheme)
        })
    }

    /// The rules that name one of these identities, with their names.
    pub fn rules_of(&self, identities: &[Identity]) -> impl Iterator<Item = &(String, AppRule)> + Clone {
        self.indexes_of(identities).map(|index| &self.rules[index])
    }

    fn owners_of(&self, path: &str) -> impl Iterator<Item = &(String, AppRule)> {
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        let found = ends.take_while(|end| *end <= self.path_bytes_max).filter_map(|end| self.by_path.get(&path[..end]));
        found.flatten().map(|index| &self.rules[*index])
    }

    /// True only if [`AuthConfig::check_path`] would allow a read without a report.
    #[inline]
    pub(crate) fn is_plainly_readable(&self, standing: ClientStanding, path: &str) -> bool {
        match standing {
            ClientStanding::Unknown => false,
            ClientStanding::Operator => true,
            ClientStanding::Outsider => self.initials & initial(path) == 0 || self.owners_of(path).next().is_none(),
            ClientStanding::Application(index) => {
                self.rules.get(usize::from(u16::from_ne_bytes(index))).is_some_and(|(_, rule)| {
                    rule.paths.iter().any(|top| covers(top, path))
                        || rule.read_paths.iter().any(|top| covers(top, path))
                })
            }
        }
    }
}

fn grants(rule: &AppRule, path: &str, access: PathAccess) -> bool {
    let reads = access <= PathAccess::Read;
    let read_paths = if reads { &rule.read_paths[..] } else { &[] };
    let reaches_parents = matches!(access, PathAccess::Exists | PathAccess::Create);
    let quota = path.strip_prefix(QUOTA_ROOT).filter(|_| reads);
    rule.paths.iter().chain(read_paths).any(|top| {
        covers(top, path) || reaches_parents && covers(path, top) || quota.is_some_and(|subject| covers(top, subject))
    })
}

impl AuthConfig {
    /// Whether these are the identities of an application that was removed.
    #[must_use]
    pub fn is_locked_out(&self, identities: &[Identity]) -> bool {
        self.confinement.rules_of(identities).any(|(_, rule)| rule.mode == AppMode::Removed)
            && !self.has_operator(identities)
    }

    /// Whether a digest login has the name of an application, and another password. It must not use up that one's rate.
    #[must_use]
    pub fn imitates_application(&self, identity: &Identity) -> bool {
        let has_name = |rule: &AppRule| rule.scheme == DIGEST && rule.id.split(':').next() == Some(self.user(identity));
        &*identity.scheme == DIGEST
            && !self.confinement.by_id.contains_key(&identity.id)
            && self.confinement.rules.iter().any(|(_, rule)| has_name(rule))
    }

    /// Whether the certificate with this id and this `notBefore` is revoked, or is that of a removed application.
    #[must_use]
    pub fn refuses_certificate(&self, id: &str, not_before: i64) -> bool {
        self.confinement.config.revoked.values().any(|revoked| revoked.id == id && not_before <= revoked.until)
            || self.is_locked_out(&self.certificate_identities(id))
    }

    /// Tells which open connections must be closed when these settings replace `old`. A connection does not keep its certificate, so
    /// the next handshake decides whether that is a revoked one.
    pub fn evicts(&self, old: &Self) -> impl Fn(&[Identity]) -> bool {
        let (now, before) = (&self.confinement.config.revoked, &old.confinement.config.revoked);
        let new = now.iter().filter(|(name, revoked)| before.get(*name) != Some(revoked));
        let new: Vec<_> = new.map(|(_, revoked)| Identity::new(X509, &revoked.id)).collect();
        move |identities| self.is_locked_out(identities) || identities.iter().any(|identity| new.contains(identity))
    }

    /// Whether one of these identities is exempt from the rules.
    #[must_use]
    pub fn has_operator(&self, identities: &[Identity]) -> bool {
        identities.iter().any(|identity| self.is_operator(identity))
    }

    pub(crate) fn standing(&self, identities: &[Identity]) -> ClientStanding {
        match self.confinement.indexes_of(identities).next().map(u16::try_from) {
            _ if self.has_operator(identities) => ClientStanding::Operator,
            None => ClientStanding::Outsider,
            Some(Ok(index)) if !self.is_locked_out(identities) => ClientStanding::Application(index.to_ne_bytes()),
            Some(_) => ClientStanding::Unknown,
        }
    }

    /// The name of the rule that forbids an access, and whether it is enforced.
    fn objection(&self, identities: &[Identity], path: &str, access: PathAccess) -> Option<(&str, bool)> {
        let (path, own) = (if path.is_empty() { "/" } else { path }, self.confinement.rules_of(identities));
        let is_removed = own.clone().any(|(_, rule)| rule.mode == AppMode::Removed);
        if !is_removed && own.clone().any(|(_, rule)| grants(rule, path, access)) {
            return None;
        }
        let writes = access > PathAccess::Read;
        let is_system =
            writes && covers(QUOTA_ROOT, path) || access == PathAccess::SetAcl && path::RESERVED.contains(&path);
        let protection = (is_system && self.confinement.config.protects_root).then_some(("protectQuotasAndRoot", true));
        // ClickHouse looks for the server's features below /keeper.
        let is_for_all = !writes && (path == CONFIG || covers("/keeper", path))
            || access == PathAccess::Exists && covers(path, CONFIG);
        let subject = path.strip_prefix(QUOTA_ROOT).filter(|_| writes).unwrap_or(path);
        // The ACL or quota of a parent could keep an application from its subtree.
        let governs = access == PathAccess::SetAcl || subject.len() < path.len();
        let top = subject.strip_suffix(QUOTA_LIMITS).and_then(|top| top.strip_suffix('/')).unwrap_or(subject);
        let below = self.confinement.rules.iter().take_while(|_| governs);
        let below = below.filter(|(_, rule)| rule.paths.iter().any(|reserved| covers(top, reserved)));
        let rules = own.filter(|_| !is_for_all).chain(self.confinement.owners_of(subject)).chain(below);
        let objections = rules.map(|(name, rule)| (&**name, rule.mode != AppMode::Report)).chain(protection);
        objections.min_by_key(|(_, is_enforced)| !is_enforced).filter(|_| !self.has_operator(identities))
    }

    /// Whether the quota of the subtree at `top` refuses a write that exceeds it. That of an application that is only reported
    /// counts a violation instead.
    pub(crate) fn enforces_quota(&self, metrics: &OverloadMetrics, top: &str) -> bool {
        let mut owners = self.confinement.by_path.get(top).into_iter().flatten().map(|at| &self.confinement.rules[*at]);
        match owners.next() {
            Some((name, rule)) if rule.mode == AppMode::Report => {
                metrics.note_violation(name, false, || format!("a write exceeds the quota of {top:.200}"));
                return false;
            }
            Some(_) => drop(metrics.refusing_quotas.lock().insert(top.to_owned())),
            None => {}
        }
        true
    }

    /// Whether a rule refuses an access. Nothing is counted.
    #[must_use]
    pub fn hides(&self, identities: &[Identity], path: &str, access: PathAccess) -> bool {
        !self.confinement.is_empty()
            && self.objection(identities, path, access).is_some_and(|(_, is_enforced)| is_enforced)
    }

    /// Checks the rules, and counts and logs what they forbid.
    #[inline]
    pub(crate) fn check_path(
        &self,
        metrics: &OverloadMetrics,
        identities: &[Identity],
        path: &str,
        access: PathAccess,
    ) -> Result<(), ErrorCode> {
        let may_object =
            !self.confinement.is_empty() || self.confinement.config.protects_root && access > PathAccess::Read;
        if may_object && self.refuses(metrics, identities, path, access) { Err(ErrorCode::NO_AUTH) } else { Ok(()) }
    }

    #[inline(never)]
    fn refuses(&self, metrics: &OverloadMetrics, identities: &[Identity], path: &str, access: PathAccess) -> bool {
        let Some((rule, refused)) = self.objection(identities, path, access) else { return false };
        let describe = || format!("{:.200} may not {} {path:.200}", self.users(identities), access.verb());
        if metrics.note_violation(rule, refused, describe) {
            warn!(rule, refused, request = describe(), "a request crosses the boundary of an application");
        }
        refused
    }
}
