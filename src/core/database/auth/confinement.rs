//! Confines applications to their subtrees, in addition to the ACLs. An application may use only the subtrees that its `appRule`
//! reserves, and nobody else may use them, except operators.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use tracing::warn;

use super::{AuthConfig, DIGEST, Identity, digest};
use crate::config::{AppMode, AppRule, ApplicationConfig};
use crate::database::tree::QUOTA_LIMITS;
use crate::metrics::OverloadMetrics;
use crate::wire::path::{self, CONFIG, QUOTA_ROOT, covers};
use crate::wire::proto::{ErrorCode, EventType};

/// What a request does at a path. The order matters: every access after `Read` is a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PathAccess {
    /// It learns the Stat, or sets a watch. Each event of that watch is checked separately.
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

    #[inline]
    pub(super) fn is_write(self) -> bool {
        self > Self::Read
    }

    const fn verb(self) -> &'static str {
        match self {
            Self::Exists => "see",
            Self::Read => "read",
            Self::Create => "create",
            Self::Change => "change",
            Self::SetAcl => "set the ACL of",
        }
    }
}

/// The rule of one application.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedRule {
    /// The name of the application.
    pub name: String,
    /// Its identity, its subtrees and its mode.
    pub rule: AppRule,
}

/// The rules of all applications, indexed by identity and by path.
#[derive(Clone, Debug, Default)]
pub struct Confinement {
    /// The settings that the rules come from.
    pub config: ApplicationConfig,
    /// Each rule with its name.
    rules: Vec<NamedRule>,
    /// For each id, the positions in `rules` of the rules that name it, in any scheme.
    by_id: HashMap<Box<str>, Vec<usize>, FixedState>,
    /// For each reserved path, the positions in `rules` of the rules that reserve it.
    by_path: HashMap<Box<str>, Vec<usize>, FixedState>,
    /// The length of the longest reserved path. No longer prefix of a path needs a lookup.
    path_bytes_max: usize,
    /// The union of [`initial_bit`] of all reserved paths. A path whose bit is not set is not reserved.
    initials: u64,
}

/// Which rules apply to a client. Its connection caches this, so that most of its reads need no lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum ApplicableRules {
    /// Every read needs the full check.
    #[default]
    Unknown,
    /// No rule restricts the client.
    Operator,
    /// No rule names the client.
    Outsider,
    /// The position of the first rule that names the client: a `u16`, stored as bytes so that it needs no alignment.
    Application([u8; 2]),
}

/// The rule that forbids an access.
#[derive(Clone, Copy)]
struct Objection<'a> {
    /// The name of the application's rule, or of the setting.
    rule: &'a str,
    /// False if the access is only reported, and goes ahead.
    is_enforced: bool,
}

impl<'a> Objection<'a> {
    const PROTECTED_ROOT: Self = Self { rule: "protectQuotasAndRoot", is_enforced: true };

    fn of_rule(NamedRule { name, rule }: &'a NamedRule) -> Self {
        Self { rule: name, is_enforced: rule.mode != AppMode::Report }
    }
}

/// One of 64 bits, chosen by the first byte after the leading slash of `path`.
fn initial_bit(path: &str) -> u64 {
    let initial = path.as_bytes().get(1).unwrap_or(&0);
    1 << (initial % 64)
}

impl Confinement {
    /// Indexes the rules.
    #[must_use]
    pub fn new(config: ApplicationConfig) -> Self {
        let rules = config.rules.clone().into_iter().map(|(name, rule)| NamedRule { name, rule }).collect();
        let mut new = Self { rules, config, ..Self::default() };
        for (index, NamedRule { rule, .. }) in new.rules.iter().enumerate() {
            new.by_id.entry(rule.id.as_str().into()).or_default().push(index);
            for path in &rule.paths {
                new.by_path.entry(path.as_str().into()).or_default().push(index);
                new.path_bytes_max = new.path_bytes_max.max(path.len());
                new.initials |= initial_bit(path);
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
        self.rules.iter().any(|NamedRule { rule, .. }| rule.mode != AppMode::Report)
    }

    /// The positions in `rules` of the rules that name one of these identities.
    fn indexes_of(&self, identities: &[Identity]) -> impl Iterator<Item = usize> + Clone {
        identities.iter().flat_map(|identity| {
            let same_id = self.by_id.get(&identity.id).into_iter().flatten().copied();
            same_id.filter(|index| {
                let NamedRule { rule, .. } = &self.rules[*index];
                *rule.scheme == *identity.scheme
            })
        })
    }

    /// The rules that name one of these identities.
    pub fn rules_of(&self, identities: &[Identity]) -> impl Iterator<Item = &NamedRule> + Clone {
        self.indexes_of(identities).map(|index| &self.rules[index])
    }

    /// The rules that reserve `path` or one of its ancestors, from the root down.
    fn owners_of(&self, path: &str) -> impl Iterator<Item = &NamedRule> {
        let prefix_lengths = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        let prefixes = prefix_lengths.take_while(|length| *length <= self.path_bytes_max).map(|length| &path[..length]);
        let indexes = prefixes.filter_map(|prefix| self.by_path.get(prefix)).flatten();
        indexes.map(|index| &self.rules[*index])
    }

    /// The rule that forbids an access to a client that is not an operator. If several do, an enforced one takes precedence.
    fn objection(&self, identities: &[Identity], path: &str, access: PathAccess) -> Option<Objection<'_>> {
        let path = if path.is_empty() { "/" } else { path };
        let own = self.rules_of(identities);
        let is_removed = own.clone().any(|NamedRule { rule, .. }| rule.mode == AppMode::Removed);
        if !is_removed && own.clone().any(|NamedRule { rule, .. }| grants(rule, path, access)) {
            return None;
        }

        // A write below /zookeeper/quota affects the subtree that the quota limits.
        let quota_subject = if access.is_write() { path.strip_prefix(QUOTA_ROOT) } else { None };
        let subject = quota_subject.unwrap_or(path);

        // Three kinds of rule can object. First, the client's own, because it leaves its subtrees.
        let own = if is_open_to_all(path, access) { None } else { Some(own) };
        // Second, the rules that reserve the subtree which it enters.
        let owners = self.owners_of(subject);
        // Third, the rules that reserve a subtree further down: the ACL or quota of a parent could lock their applications out.
        let affects_descendants = access == PathAccess::SetAcl || quota_subject.is_some();
        let candidates = if affects_descendants { &self.rules[..] } else { &[] };
        let top = without_limits_znode(subject);
        let below =
            candidates.iter().filter(|NamedRule { rule, .. }| rule.paths.iter().any(|reserved| covers(top, reserved)));

        let mut first_reported = None;
        for rule in own.into_iter().flatten().chain(owners).chain(below) {
            let objection = Objection::of_rule(rule);
            if objection.is_enforced {
                return Some(objection);
            }
            first_reported.get_or_insert(objection);
        }
        if self.config.protects_root && changes_quotas_or_root(path, access) {
            return Some(Objection::PROTECTED_ROOT);
        }
        first_reported
    }

    /// The fast path for reads. If this is true, [`AuthConfig::check_path`] would allow the read without a report. If it is false,
    /// the caller must ask there.
    #[inline]
    pub(crate) fn is_plainly_readable(&self, applicable_rules: ApplicableRules, path: &str) -> bool {
        match applicable_rules {
            ApplicableRules::Unknown => false,
            ApplicableRules::Operator => true,
            ApplicableRules::Outsider => {
                self.initials & initial_bit(path) == 0 || self.owners_of(path).next().is_none()
            }
            ApplicableRules::Application(index) => {
                let index = usize::from(u16::from_ne_bytes(index));
                let Some(NamedRule { rule, .. }) = self.rules.get(index) else { return false };
                let covers_path = |top: &String| covers(top, path);
                rule.paths.iter().any(covers_path) || rule.read_paths.iter().any(covers_path)
            }
        }
    }
}

/// Whether `rule` gives its application this access.
fn grants(rule: &AppRule, path: &str, access: PathAccess) -> bool {
    let read_paths = if access.is_write() { &[] } else { &rule.read_paths[..] };
    // An application may look for the ancestors of its subtrees, and create them.
    let reaches_ancestors = matches!(access, PathAccess::Exists | PathAccess::Create);
    // It may read the quotas of its subtrees, but not change them.
    let quota_subject = if access.is_write() { None } else { path.strip_prefix(QUOTA_ROOT) };
    for top in rule.paths.iter().chain(read_paths) {
        if covers(top, path) {
            return true;
        }
        if reaches_ancestors && covers(path, top) {
            return true;
        }
        if let Some(subject) = quota_subject
            && covers(top, subject)
        {
            return true;
        }
    }
    false
}

/// Whether an application may make this access outside its subtrees, provided that no other one has reserved the path.
fn is_open_to_all(path: &str, access: PathAccess) -> bool {
    if access.is_write() {
        return false;
    }
    // ClickHouse looks for the server's features below /keeper.
    if path == CONFIG || covers("/keeper", path) {
        return true;
    }
    access == PathAccess::Exists && covers(path, CONFIG)
}

/// Whether `protectQuotasAndRoot` reserves this access for operators.
fn changes_quotas_or_root(path: &str, access: PathAccess) -> bool {
    let changes_quota = access.is_write() && covers(QUOTA_ROOT, path);
    let changes_system_acl = access == PathAccess::SetAcl && path::RESERVED.contains(&path);
    changes_quota || changes_system_acl
}

/// Turns `/app/zookeeper_limits` into `/app`, and leaves other paths as they are.
fn without_limits_znode(path: &str) -> &str {
    let parent = path.strip_suffix(QUOTA_LIMITS).and_then(|rest| rest.strip_suffix('/'));
    parent.unwrap_or(path)
}

impl AuthConfig {
    /// Whether these are the identities of an application that was removed.
    #[must_use]
    pub fn is_locked_out(&self, identities: &[Identity]) -> bool {
        self.confinement.rules_of(identities).any(|NamedRule { rule, .. }| rule.mode == AppMode::Removed)
            && !self.has_operator(identities)
    }

    /// Whether these are the identities of an application that was not removed.
    #[must_use]
    pub fn is_application(&self, identities: &[Identity]) -> bool {
        self.confinement.rules_of(identities).next().is_some() && !self.is_locked_out(identities)
    }

    /// Whether a digest login has the name of an application, and another password. Such a client must not use up the
    /// application's rate limit.
    #[must_use]
    pub fn imitates_application(&self, identity: &Identity) -> bool {
        if &*identity.scheme != DIGEST || self.confinement.by_id.contains_key(&identity.id) {
            return false;
        }
        let user = self.user(identity);
        self.confinement
            .rules
            .iter()
            .any(|NamedRule { rule, .. }| rule.scheme == DIGEST && digest::user_of(&rule.id) == user)
    }

    /// Whether the certificate with this id and this `notBefore` is revoked, or is that of a removed application.
    #[must_use]
    pub fn refuses_certificate(&self, id: &str, not_before: i64) -> bool {
        self.is_revoked(id, not_before) || self.is_locked_out(&self.certificate_identities(id))
    }

    /// Whether the certificate with this id and this `notBefore` is revoked.
    #[must_use]
    pub fn is_revoked(&self, id: &str, not_before: i64) -> bool {
        let mut revocations = self.confinement.config.revoked.values();
        revocations.any(|revoked| revoked.id == id && not_before <= revoked.until)
    }

    /// Whether one of these identities is exempt from the rules.
    #[must_use]
    pub fn has_operator(&self, identities: &[Identity]) -> bool {
        identities.iter().any(|identity| self.is_operator(identity))
    }

    /// Classifies a client for [`Confinement::is_plainly_readable`].
    pub(crate) fn applicable_rules(&self, identities: &[Identity]) -> ApplicableRules {
        if self.has_operator(identities) {
            return ApplicableRules::Operator;
        }
        let Some(first_rule) = self.confinement.indexes_of(identities).next() else { return ApplicableRules::Outsider };
        match u16::try_from(first_rule) {
            Ok(index) if !self.is_locked_out(identities) => ApplicableRules::Application(index.to_ne_bytes()),
            _ => ApplicableRules::Unknown,
        }
    }

    /// The rule that forbids an access, if any. Operators are exempt.
    fn objection(&self, identities: &[Identity], path: &str, access: PathAccess) -> Option<Objection<'_>> {
        let objection = self.confinement.objection(identities, path, access)?;
        if self.has_operator(identities) { None } else { Some(objection) }
    }

    /// Whether the quota of the subtree at `top` refuses a write that exceeds it. If the subtree's application is in the
    /// mode `report`, the write goes ahead and a violation is counted.
    pub(crate) fn enforces_quota(&self, metrics: &OverloadMetrics, top: &str) -> bool {
        let mut owners = self.confinement.by_path.get(top).into_iter().flatten().map(|at| &self.confinement.rules[*at]);
        let Some(NamedRule { name, rule }) = owners.next() else { return true };
        if rule.mode == AppMode::Report {
            metrics.note_violation(name, false, || format!("a write exceeds the quota of {top:.200}"));
            return false;
        }
        metrics.refusing_quotas.lock().insert(top.to_owned());
        true
    }

    /// Whether a rule refuses an access. Nothing is counted.
    #[must_use]
    pub fn hides(&self, identities: &[Identity], path: &str, access: PathAccess) -> bool {
        if self.confinement.is_empty() {
            return false;
        }
        self.objection(identities, path, access).is_some_and(|objection| objection.is_enforced)
    }

    /// The subtrees of a client's own applications that lie below `path`, if listing `path` itself would be a violation.
    pub fn own_subtrees_below(&self, identities: &[Identity], path: &str) -> Vec<&str> {
        if !self.is_application(identities) || self.objection(identities, path, PathAccess::Read).is_none() {
            return Vec::new();
        }
        let rules = self.confinement.rules_of(identities);
        let tops = rules.flat_map(|NamedRule { rule, .. }| rule.paths.iter().chain(&rule.read_paths));
        tops.map(String::as_str).filter(|top| covers(path, top)).collect()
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
        let may_object = !self.confinement.is_empty() || (self.confinement.config.protects_root && access.is_write());
        if may_object && self.refuses(metrics, identities, path, access) { Err(ErrorCode::NO_AUTH) } else { Ok(()) }
    }

    #[inline(never)]
    fn refuses(&self, metrics: &OverloadMetrics, identities: &[Identity], path: &str, access: PathAccess) -> bool {
        let Some(Objection { rule, is_enforced: refused }) = self.objection(identities, path, access) else {
            return false;
        };
        let describe = || format!("{:.200} may not {} {path:.200}", self.users(identities), access.verb());
        if metrics.note_violation(rule, refused, describe) {
            warn!(rule, refused, request = describe(), "a request crosses the boundary of an application");
        }
        refused
    }
}
