//! Finds the row for a key and applies its value, and knows the keys that have no row because they have no effect.

use std::sync::LazyLock;

use super::row::{InApache, KeyField, MatchBy, SettingGroup};
use super::values::{Expected, Remark, ValueText, most_similar};
use super::{
    Config, ConfigError, ConfigNote, DynamicConfig, Key, KeyDefault, NoteKind, NoteLevel, Secret, Setting,
    SettingSource, ValueContext,
};

static TABLE: LazyLock<Vec<KeyField<Config>>> = LazyLock::new(|| Config::declare().keys);

/// Keys from guides and container images that no ZooKeeper server reads, each with advice on how to get the promised effect.
/// The advice is empty if there is none.
const READ_BY_NO_SERVER: &[(&str, &str)] = &[
    ("jaasLoginRenew", ""),
    ("requireClientAuthScheme", "; to refuse clients without a password, set sessionRequireClientSASLAuth=true"),
    ("serverCnxnSocket", ""),
    ("traceFile", ""),
];

/// After this many notes, an unknown key gets no suggestion: the search is slow, and such a file has no mere typos.
const SUGGESTIONS_MAX: usize = 50;

/// Apache's keys that have no effect in zkd: they configure Apache's threads and caches, the JVM, or clients. A `*` at the end
/// matches every ending.
pub const WITHOUT_EFFECT: &[&str] = &[
    "admin.httpVersion",
    "advancedFlowControlEnabled",
    "bitHashCacheSize",
    "client.secure",
    "clientCnxnSocket",
    "commitProcessor.*",
    "controllerPort",
    "disableAutoWatchReset",
    "follower.nodelay",
    "follower.skipLearnerRequestToNextProcessor",
    "forward_learner_requests_to_commit_processor_disabled",
    "hostProvider.*",
    "intBufferStartingSizeBytes",
    "jmx.*",
    "jvm.*",
    "kerberos.minReLoginTimeMs",
    "kerberos.shutdownTimeoutMs",
    "kinit",
    "leader.closeSocketAsync",
    "leader.nodelay",
    "learner.asyncSending",
    "learner.closeSocketAsync",
    "log.*",
    "maxGetChildrenResponseCacheSize",
    "maxInProcessingDeadWatchers",
    "maxResponseCacheSize",
    "messageTracker.*",
    "metricsProvider.*",
    "multiAddress.reachabilityCheckEnabled",
    "multiAddress.reachabilityCheckTimeoutMs",
    "netty.*",
    "nio.directBufferBytes",
    "nio.numWorkerThreads",
    "nio.shutdownTimeout",
    "observerMaster.sizeLimit",
    "outstandingHandshake.limit",
    "pathStats.*",
    "quorum.cnxn.threads.size",
    "request.timeout",
    "request_throttler.shutdownTimeout",
    "requireKerberosConfig",
    "root.logger",
    "sasl.client*",
    "server.principal",
    "server.realm",
    "serverCnxnFactory",
    "shuffleDnsResponse",
    "test.allowDiscontinuousProposals",
    "testingonly.initialZxid",
    "watchManagerName",
    "watcherClean*",
];

impl Key {
    /// All keys that have an effect.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        TABLE.iter().map(|field| &field.key)
    }

    /// The key with this spelling, with or without the prefix `zookeeper.`.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Self> {
        field(name.strip_prefix("zookeeper.").unwrap_or(name)).map(|field| &field.key)
    }

    /// Like [`Key::find`], for a key that a person has typed.
    ///
    /// # Errors
    /// Why there is no such key, and what may have been meant.
    pub fn typed(name: &str) -> Result<&'static Self, String> {
        Self::find(name).ok_or_else(|| without_row(name, name, true).text)
    }

    /// The spellings of the keys that `is_wanted` selects, in alphabetical order.
    #[must_use]
    pub fn names_of(is_wanted: impl Fn(&Self) -> bool) -> Vec<&'static str> {
        let mut names: Vec<_> =
            Self::all().filter(|key| is_wanted(key)).flat_map(|key| &key.names).map(String::as_str).collect();
        names.sort_by_key(|name| name.to_ascii_lowercase());
        names
    }

    /// Whether a member lists it among the ensemble's settings: it must match, or can be shared.
    ///
    /// A new member's file loses such a key if the leader does not list it. A leader of 0.4.0 lists no key of
    /// [`MatchBy::Admission`], so these are left out: the new member would admit everybody.
    #[must_use]
    pub const fn is_for_ensemble(&self) -> bool {
        self.is_shared || !matches!(self.must_match, None | Some(MatchBy::Admission))
    }

    /// Whether it is `server.N`, `group.G` or `weight.N`.
    #[must_use]
    pub fn is_membership(&self) -> bool {
        self.family().is_some_and(|start| DynamicConfig::has_key(&format!("{start}1")))
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        match self.family() {
            // `server.realm` and `server.principal` are Kerberos settings.
            Some("server.") => name.starts_with("server.") && DynamicConfig::has_key(name),
            family => {
                family.is_some_and(|start| name.starts_with(start)) || self.names.iter().any(|known| known == name)
            }
        }
    }
}

fn field(name: &str) -> Option<&'static KeyField<Config>> {
    TABLE.iter().find(|field| field.key.has_name(name))
}

/// The name under which a value is kept: all spellings of a key have the same one.
pub(super) fn usual_name(name: &str) -> &str {
    Key::find(name).filter(|key| key.family().is_none()).map_or(name, Key::name)
}

/// Sets the field of `setting` in `config`. Returns the value in its normal form, and what there is to say about it beside the
/// other settings in `context`.
pub(super) fn read(
    config: &mut Config,
    setting: &Setting,
    context: ValueContext,
) -> Result<(Secret, Vec<Remark>), ConfigError> {
    let mut value = ValueText::new(setting, context);
    if let Some(field) = field(setting.name()) {
        (field.set)(config, &mut value).map_err(|Expected(expected)| setting.refuse(expected))?;
    }
    Ok((value.normal, value.remarks))
}

/// Applies one setting to `config`, with a note if it has no effect or a limited one. Returns the value in its normal form.
pub(super) fn apply(config: &mut Config, setting: &Setting) -> Result<Secret, ConfigError> {
    let (normal, remarks) = read(config, setting, ValueContext::default())?;
    for remark in remarks {
        if let Remark::Ignored(text) | Remark::Ineffective(text) = remark {
            config.note(NoteLevel::Warning, format!("{}: {text}", setting.place));
        }
    }
    if field(setting.name()).is_none()
        && let WithoutRow { level: Some(level), kind, text } =
            without_row(setting.name(), &setting.key, config.notes.len() < SUGGESTIONS_MAX)
    {
        config.add_note(ConfigNote { level, kind, text: format!("{}: {text}", setting.place) });
    }
    Ok(normal)
}

/// Apache starts with a system property that is not a valid number or Boolean value: it uses the default, or false.
pub(super) struct Fallback {
    error: ConfigError,
    /// The setting that applies instead. Without one, the default does.
    pub(super) instead: Option<Setting>,
}

impl Fallback {
    pub(super) fn warning(&self) -> ConfigNote {
        let used = self.instead.as_ref().map_or("the default", |instead| &instead.value);
        ConfigNote {
            level: NoteLevel::Warning,
            kind: NoteKind::InvalidValue(self.error.clone()),
            text: format!("{}; a server that starts with this value uses {used}", self.error),
        }
    }
}

/// The fallback of an invalid setting. A refusal remains where the value was meant to protect, unless it is empty: templates write
/// such lines for features that are off.
pub(super) fn fallback(setting: &Setting) -> Option<Fallback> {
    const PROTECTING_TOPICS: [&str; 6] = ["authentication", "sasl", "tls", "admin", "metrics", "quorum authentication"];
    let key = Key::find(setting.name())?;
    let protects = PROTECTING_TOPICS.contains(&key.topic);
    if protects && !setting.value.is_empty() {
        return None;
    }
    // zkServer.sh passes a `-D` option on under the name of its property.
    let is_property = match setting.place {
        SettingSource::Line(..) => matches!(key.in_apache, InApache::Property | InApache::BareProperty),
        SettingSource::CommandLine if key.family().is_some() => {
            key.in_apache == InApache::Property && setting.key.starts_with("zookeeper.")
        }
        SettingSource::CommandLine => key.property().is_some_and(|property| property == setting.key),
        SettingSource::Variable(_) | SettingSource::Ensemble | SettingSource::Default => false,
    };
    if !is_property {
        return None;
    }
    let error = read(&mut Config::default(), setting, ValueContext::default()).err()?;
    // An empty value must not switch off a protection that is on by default.
    let is_flag = !protects && matches!(key.default, KeyDefault::Value("true" | "false"));
    let instead = is_flag.then(|| Setting { value: "false".to_owned(), ..setting.clone() });
    Some(Fallback { error, instead })
}

/// Why a key has no row.
struct WithoutRow {
    /// The level at which the log says that, if it does.
    level: Option<NoteLevel>,
    kind: NoteKind,
    text: String,
}

/// `typed` is the key with its prefix.
fn without_row(name: &str, typed: &str, suggests: bool) -> WithoutRow {
    let known = |level, text| WithoutRow { level, kind: NoteKind::Other, text };
    if let Some(key) = Key::all().find(|key| key.misspelt == Some(name)) {
        return known(Some(NoteLevel::Warning), format!("{typed} has no effect; the right key is {}", key.name()));
    }
    if let Some((_, advice)) = READ_BY_NO_SERVER.iter().find(|(known, _)| *known == name) {
        let level = if advice.is_empty() { None } else { Some(NoteLevel::Info) };
        return known(level, format!("{typed} has no effect on any ZooKeeper server{advice}"));
    }
    if is_without_effect(name) {
        return known(Some(NoteLevel::Info), format!("{typed} has no effect in zkd"));
    }
    let similar = if name.to_ascii_lowercase().starts_with("server.") {
        Some("server.N, where N is the number in that server's myid")
    } else if suggests {
        most_similar(name, Key::names_of(|_| true))
    } else {
        None
    };
    let hint = similar.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
    WithoutRow {
        level: Some(NoteLevel::Warning),
        kind: NoteKind::UnknownKey { similar },
        text: format!("unknown key {typed}{hint}"),
    }
}

fn is_without_effect(name: &str) -> bool {
    // The keys of a metrics provider are its own affair, except those that protect its port.
    !name.starts_with("metricsProvider.ssl.") && WITHOUT_EFFECT.iter().any(|pattern| matches(pattern, name))
}

/// Whether neither the table nor a list of keys without effect has this name.
pub(super) fn is_unknown(name: &str) -> bool {
    let is_in_table = Key::all().any(|key| key.has_name(name) || key.misspelt == Some(name));
    let is_read_by_no_server = READ_BY_NO_SERVER.iter().any(|(known, _)| *known == name);
    !is_in_table && !is_read_by_no_server && !is_without_effect(name)
}

/// Copies the fields that a running server can change.
pub(super) fn copy_reloadable(to: &mut Config, from: &Config) {
    for field in TABLE.iter().filter(|field| field.key.is_reloadable) {
        (field.copy)(to, from);
    }
}

/// Whether zkd or Apache reads a key exactly as it is written. An unknown key may be the misspelt key of a password, so its
/// value must be hidden.
pub(super) fn is_known(name: &str) -> bool {
    Key::all().any(|key| key.has_name(name) || key.misspelt == Some(name)) || WITHOUT_EFFECT.contains(&name)
}

/// Whether Apache turns this line of zoo.cfg into a system property. It does that with every key that its parser does not know.
pub(super) fn sets_property(name: &str) -> bool {
    const PARSED: [&str; 7] = [
        "jvm.pause.",
        "metricsProvider.",
        "multiAddress.reachabilityCheck",
        "quorum.cnxn.",
        "server.",
        "group",
        "weight",
    ];
    let is_parsed = |key: &Key| matches!(key.in_apache, InApache::File(_)) && key.name() == name;
    !Key::find(name).is_some_and(is_parsed) && !PARSED.iter().any(|start| name.starts_with(start))
}

/// Whether the value of this key is a secret, which logs and reports must hide. So is that of a key that ends like a secret one.
#[must_use]
pub fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    Key::all().filter(|key| key.is_secret).any(|key| match key.family() {
        Some(start) => name.contains(&start.to_ascii_lowercase()),
        None => key.name().rsplit('.').next().is_some_and(|end| name.ends_with(&end.to_ascii_lowercase())),
    })
}

pub(super) fn matches(pattern: &str, key: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => key.starts_with(prefix),
        None => key == pattern,
    }
}

/// Finds the key for an environment variable like `SSL_KEYSTORE_LOCATION`, ignoring case and punctuation.
#[must_use]
pub fn key_of_variable(name: &str) -> Option<String> {
    let letters =
        |text: &str| text.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
    let wanted = letters(name);
    if let Some(provider) = wanted.strip_prefix("authprovider").filter(|provider| !provider.is_empty()) {
        return Some(format!("authProvider.{provider}"));
    }
    if let Some(rule) = name.to_ascii_lowercase().strip_prefix("ratelimit_").filter(|rule| *rule != "mode") {
        return Some(format!("rateLimit.{rule}"));
    }
    let others = READ_BY_NO_SERVER.iter().map(|(name, _)| *name).chain(WITHOUT_EFFECT.iter().copied());
    let own = Key::all()
        .flat_map(|key| key.names.iter().filter(|name| key.family().is_none_or(|start| !name.starts_with(start))));
    own.map(String::as_str).chain(others).find(|key| letters(key) == wanted).map(str::to_owned)
}
