//! Decides between the password and operators that the source shares, and those in the target's zoo.cfg.
//!
//! Staging must keep those of its zoo.cfg. Rebuilt hosts of the same ensemble must not: their zoo.cfg has the password that the shared
//! one has replaced. A backup has nothing of zoo.cfg except the members' addresses, so those are the only evidence.

use anyhow::bail;
use clap::ValueEnum;
use zkd_core::config::{Config, ServerAddress, SharedSettings, is_loopback, is_wildcard};
use zkd_core::database::pipeline::Database;
use zkd_core::replication::zab::Ensemble;

use super::{Existing, RestoreTarget, members_in};

/// Whose superuser and operators apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Operators {
    Source,
    Target,
}

impl Operators {
    pub(super) const fn option(self) -> &'static str {
        match self {
            Self::Source => "--operators source",
            Self::Target => "--operators target",
        }
    }
}

/// The keys that make somebody an operator.
pub(super) fn operators_among(settings: &SharedSettings) -> SharedSettings {
    let others = settings.without_operators();
    settings.filter(|key, _| others.get(key).is_none())
}

/// The password and the operators in a server's configuration, as far as shared settings would replace them.
pub(super) fn configured_operators(config: &Config) -> SharedSettings {
    let replaceable =
        config.written.effective().filter(|(key, value)| config.sharing.accepts(key) && !value.is_empty());
    let lines: String = replaceable.flat_map(|(key, value)| [key, "=", value, "\n"]).collect();
    operators_among(&SharedSettings::parse(lines.as_bytes()))
}

/// The password and the operators that a restore would bring to a target that shares none.
pub(super) struct IncomingOperators {
    pub(super) settings: SharedSettings,
    /// Whether the target has an earlier version of the source's protections.
    pub(super) has_common_history: bool,
}

impl IncomingOperators {
    /// Returns `None` if they replace nothing in the targets' configuration. `database` is the one that is restored.
    ///
    /// # Errors
    /// If the targets may be the same ensemble as well as another one.
    pub(super) fn decide(
        &self,
        database: &Database,
        targets: &[RestoreTarget],
        existing: &[Existing],
    ) -> anyhow::Result<Option<Operators>> {
        let has_other_operators = |target: &RestoreTarget| {
            let own = &target.operators;
            !own.is_empty() && self.settings.iter().any(|(key, value)| own.get(key) != Some(value))
        };
        if !targets.iter().any(has_other_operators) {
            return Ok(None);
        }
        let members = members_in(database);
        let of_source = addresses(members.as_ref());
        let of_target = addresses(targets.iter().find_map(|target| target.members.as_ref()));
        let common: Vec<_> = of_source.iter().filter(|address| of_target.contains(address)).collect();
        // Every host has the loopback address, and a standalone server records no address.
        if common.iter().any(|address| !is_loopback(&address.host) && !is_wildcard(&address.host)) {
            return Ok(Some(Operators::Source));
        }
        let is_elsewhere = if of_source.is_empty() {
            // A member's first snapshot has no addresses either. Only a standalone server has txns in epoch 0.
            database.last_zxid().epoch() == 0 && !of_target.is_empty()
        } else {
            common.is_empty()
        };
        if is_elsewhere && existing.iter().any(|existing| existing.files > 0) {
            // It has served with its own operators, so keeping them admits nobody new.
            return Ok(Some(Operators::Target));
        }
        if !is_elsewhere && self.has_common_history {
            return Ok(Some(Operators::Source));
        }
        let keys: Vec<_> = self.settings.iter().map(|(key, _)| key).collect();
        bail!(
            "nothing was changed: the source has the shared settings {}, the target's configuration names another superuser or \
             other operators, and the addresses do not show whether both are the same ensemble. To rebuild that ensemble, add {}; \
             to make a copy, such as staging, add {}",
            keys.join(", "),
            Operators::Source.option(),
            Operators::Target.option()
        )
    }
}

fn addresses(members: Option<&Ensemble>) -> Vec<&ServerAddress> {
    members.into_iter().flat_map(Ensemble::servers).flat_map(|(_, server)| &server.addresses).collect()
}
