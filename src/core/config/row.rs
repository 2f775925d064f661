//! What a row of the table of settings consists of, and the macro that turns rows into structs.

use std::collections::BTreeMap;

use super::values::{Expected, ValueResult, ValueText};
use super::{Setting, SettingSource, ValueContext};

/// Declares structs whose fields are settings. The expression after a field is its [`Row`], and its doc comment is its description
/// in the manual. `in "Topic"` names the table of the manual for the rows that follow.
macro_rules! settings {
    ($($(#[doc = $about:literal])+ struct $name:ident {
        $($(in $topic:literal)? $(#[doc = $doc:literal])+ $field:ident: $type:ty = $row:expr;)+
    })+) => {$(
        $(#[doc = $about])+
        #[derive(Clone, PartialEq, Debug)]
        pub struct $name {
            $($(#[doc = $doc])+ pub $field: $type,)+
        }

        impl SettingGroup for $name {
            fn declare() -> Row<Self> {
                let mut rows = GroupRows::<Self>::new();
                let default = Self {$($field: {
                    $(rows.topic = $topic;)?
                    rows.add::<$type>($row, concat!($($doc),+), |it| &it.$field, |it| &mut it.$field)
                },)+};
                Row { default, keys: rows.keys }
            }
        }

        impl Default for $name {
            fn default() -> Self {
                static DEFAULT: std::sync::LazyLock<$name> = std::sync::LazyLock::new(|| $name::declare().default);
                DEFAULT.clone()
            }
        }
    )+};
}
pub(super) use settings;

/// A key of zoo.cfg.
#[derive(Clone, Debug, Default)]
pub struct Key {
    /// Its spellings without the prefix `zookeeper.`, the usual one first. One that ends in `.N`, `.G` or `.NAME` stands for many.
    pub names: Vec<String>,
    /// How Apache's documentation spells it, although no server reads that.
    pub misspelt: Option<&'static str>,
    /// What applies unless it is set.
    pub default: KeyDefault,
    /// What it does, in Markdown.
    pub description: &'static str,
    /// The table of the manual that lists it.
    pub topic: &'static str,
    /// Where Apache reads it.
    pub in_apache: InApache,
    /// Whether a running server can change it.
    pub is_reloadable: bool,
    /// Whether `zkd config set` can set it for the ensemble.
    pub is_shared: bool,
    /// Whether logs and reports hide its value.
    pub is_secret: bool,
    /// The kind of protection that it is, if it decides who gets in. A restore keeps its shared value.
    pub protection: Option<super::ProtectionKind>,
    /// How members compare it, if it must be the same on all.
    pub must_match: Option<MatchBy>,
}

/// What applies unless a key is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum KeyDefault {
    /// Nothing.
    #[default]
    Unset,
    /// This value.
    Value(&'static str),
    /// What these words describe, in Markdown.
    Described(&'static str),
}

/// Where Apache reads a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum InApache {
    /// From the system property `zookeeper.KEY`, which a line of zoo.cfg sets too.
    #[default]
    Property,
    /// Only from the system property `KEY`.
    BareProperty,
    /// From zoo.cfg, and from this system property if there is one. The line sets no property.
    File(Option<&'static str>),
    /// Nowhere: the key is zkd's own.
    Absent,
}

/// The text by which members compare a setting. Members of different releases do that too, so the texts must never change.
#[derive(Clone, Copy, Debug)]
pub enum MatchBy {
    /// Its value in the normal form, or `none`.
    Value,
    /// Like `Value`, but 0 and negative numbers are `none`.
    Limit,
    /// Like `Value`, but a list is sorted. For settings that decide who gets in, which anybody can find out by connecting.
    /// Releases up to 0.4.0 do not report them.
    Admission,
    /// Like `Value`, but only for operators: it would tell an intruder what goes unchecked.
    Safeguard,
    /// A hash of the items that this function finds in the value as written. Only for operators: it allows guessing a password.
    Fingerprint(fn(&str) -> Vec<String>),
}

impl Key {
    /// Its usual spelling.
    #[must_use]
    pub fn name(&self) -> &str {
        self.names.first().map_or("", String::as_str)
    }

    /// The name of Apache's system property, if there is one.
    #[must_use]
    pub fn property(&self) -> Option<String> {
        match self.in_apache {
            InApache::Property => Some(format!("zookeeper.{}", self.name())),
            InApache::BareProperty => Some(self.name().to_owned()),
            InApache::File(property) => property.map(str::to_owned),
            InApache::Absent => None,
        }
    }

    /// For a key that stands for many, what they begin with, such as `appRule.`.
    #[must_use]
    pub fn family(&self) -> Option<&str> {
        let name = self.names.last()?;
        let (start, end) = name.rsplit_once('.')?;
        let start_with_dot = &name[..=start.len()];
        ["N", "G", "NAME"].contains(&end).then_some(start_with_dot)
    }
}

type SetField<T> = Box<dyn Fn(&mut T, &mut ValueText<'_>) -> ValueResult<()> + Send + Sync>;
type CopyField<T> = Box<dyn Fn(&mut T, &T) + Send + Sync>;

/// A key, and the access to its field within a `T`.
pub(super) struct KeyField<T> {
    pub(super) key: Key,
    pub(super) set: SetField<T>,
    /// Copies the field from the second argument.
    pub(super) copy: CopyField<T>,
}

/// The declaration of a field of type `T`: its default, and the keys that set it.
pub(super) struct Row<T> {
    pub(super) default: T,
    pub(super) keys: Vec<KeyField<T>>,
}

/// A struct that [`settings`] has declared.
pub(super) trait SettingGroup: Sized {
    fn declare() -> Row<Self>;
}

/// Collects the keys of a [`SettingGroup`].
pub(super) struct GroupRows<S> {
    pub(super) topic: &'static str,
    pub(super) keys: Vec<KeyField<S>>,
}

impl<S: 'static> GroupRows<S> {
    pub(super) const fn new() -> Self {
        Self { topic: "", keys: Vec::new() }
    }

    /// Adds the keys of a field, and returns its default. A key without a topic gets the topic and the description of the field.
    pub(super) fn add<T: 'static>(
        &mut self,
        row: Row<T>,
        description: &'static str,
        field: fn(&S) -> &T,
        field_mut: fn(&mut S) -> &mut T,
    ) -> T {
        for KeyField { mut key, set, copy } in row.keys {
            if key.topic.is_empty() {
                key.topic = self.topic;
                key.description = description.trim();
            }
            let set: SetField<S> = Box::new(move |section, value| set(field_mut(section), value));
            self.keys.push(KeyField { key, set, copy: Box::new(move |to, from| copy(field_mut(to), field(from))) });
        }
        row.default
    }
}

type Parser<T> = fn(&mut ValueText<'_>) -> ValueResult<T>;

/// A key whose default is the value `default`.
pub(super) fn key<T: Clone + 'static>(name: &str, default: &'static str, parse: Parser<T>) -> Row<T> {
    let setting = Setting::new(SettingSource::Default, name, default);
    let value = match parse(&mut ValueText::new(&setting, ValueContext::default())) {
        Ok(value) => value,
        Err(Expected(form)) => unreachable!("the default of {name} is not {form}"),
    };
    Row { default: value, keys: Vec::new() }
        .with(name, KeyDefault::Value(default), move |field, value| parse(value).map(|new| *field = new))
}

/// A key whose field is empty or 0 by default. `meaning` says what applies then, unless that is nothing.
pub(super) fn unset<T: Clone + Default + 'static>(name: &str, meaning: &'static str, parse: Parser<T>) -> Row<T> {
    no_key().and(name, meaning, move |field, value| parse(value).map(|new| *field = new))
}

/// Like [`unset`], for a field that is `None` by default.
pub(super) fn optional<T: Clone + 'static>(name: &str, meaning: &'static str, parse: Parser<T>) -> Row<Option<T>> {
    no_key().and(name, meaning, move |field, value| parse(value).map(|new| *field = Some(new)))
}

/// Keys such as `appRule.NAME`, whose values are kept by NAME.
pub(super) fn named<T: Clone + 'static>(name: &str, parse: Parser<T>) -> Row<BTreeMap<String, T>> {
    no_key().and(name, "", move |all: &mut BTreeMap<_, _>, value| {
        let name = value.setting.name().split_once('.').map_or("", |(_, name)| name);
        parse(value).map(|new| drop(all.insert(name.to_owned(), new)))
    })
}

/// A field that no key sets.
pub(super) fn no_key<T: Default>() -> Row<T> {
    Row { default: T::default(), keys: Vec::new() }
}

/// The keys of another struct.
pub(super) fn section<T: SettingGroup>() -> Row<T> {
    T::declare()
}

/// Those keys of another struct that `has` selects, with a prefix.
pub(super) fn prefixed<T: SettingGroup>(prefix: &str, has: fn(&str) -> bool) -> Row<T> {
    let mut row = T::declare();
    row.keys.retain(|field| has(field.key.name()));
    row.change(|key| {
        for name in &mut key.names {
            name.insert_str(0, prefix);
        }
    })
}

impl<T: Clone + 'static> Row<T> {
    /// Adds a key that changes the field.
    pub(super) fn and(
        self,
        name: &str,
        meaning: &'static str,
        set: impl Fn(&mut T, &mut ValueText<'_>) -> ValueResult<()> + Send + Sync + 'static,
    ) -> Self {
        self.with(name, if meaning.is_empty() { KeyDefault::Unset } else { KeyDefault::Described(meaning) }, set)
    }

    fn with(
        mut self,
        name: &str,
        default: KeyDefault,
        set: impl Fn(&mut T, &mut ValueText<'_>) -> ValueResult<()> + Send + Sync + 'static,
    ) -> Self {
        let key = Key { names: vec![name.to_owned()], default, ..Key::default() };
        self.keys.push(KeyField { key, set: Box::new(set), copy: Box::new(T::clone_from) });
        self
    }
}

/// These set the fields of [`Key`], for all keys of the row.
impl<T> Row<T> {
    fn change(mut self, change: impl Fn(&mut Key)) -> Self {
        for field in &mut self.keys {
            change(&mut field.key);
        }
        self
    }

    pub(super) fn or(self, spelling: &str) -> Self {
        self.change(|key| key.names.push(spelling.to_owned()))
    }

    pub(super) fn misspelt(self, spelling: &'static str) -> Self {
        self.change(|key| key.misspelt = Some(spelling))
    }

    pub(super) fn apache(self, place: InApache) -> Self {
        self.change(|key| key.in_apache = place)
    }

    pub(super) fn file_only(self) -> Self {
        self.apache(InApache::File(None))
    }

    pub(super) fn zkd(self) -> Self {
        self.apache(InApache::Absent)
    }

    pub(super) fn reloadable(self) -> Self {
        self.change(|key| key.is_reloadable = true)
    }

    /// A shared setting applies at once, so it is reloadable too.
    pub(super) fn shared(self) -> Self {
        self.change(|key| key.is_shared = true).reloadable()
    }

    /// A shared key that decides who gets in.
    pub(super) fn protection(self, kind: super::ProtectionKind) -> Self {
        self.change(|key| key.protection = Some(kind)).shared()
    }

    pub(super) fn secret(self) -> Self {
        self.change(|key| key.is_secret = true)
    }

    pub(super) fn must_match(self, by: MatchBy) -> Self {
        self.change(|key| key.must_match = Some(by))
    }
}
