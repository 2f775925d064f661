//! The auth scheme `ensemble`. It identifies the ensemble that a client wants, not the client. If a server has moved to
//! another ensemble, clients of the old one are disconnected, and try another server.

use crate::wire::proto::Auth;

const SCHEME: &str = "ensemble";

/// The names of this ensemble: `zookeeper.ensembleAuthName`. `None`: every name is accepted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EnsembleNames(pub Option<Vec<Box<str>>>);

/// Which ensemble a client wants to talk to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IntendedEnsemble {
    /// The client names none, or every name is accepted.
    Any,
    /// This ensemble.
    This,
    /// Another ensemble.
    Another,
}

impl EnsembleNames {
    /// The ensemble that an auth packet names. `None` if the packet has another scheme.
    pub(super) fn intended_ensemble(&self, auth: &Auth<'_>) -> Option<IntendedEnsemble> {
        if auth.scheme.as_deref() != Some(SCHEME) {
            return None;
        }
        let Some(own_names) = &self.0 else { return Some(IntendedEnsemble::Any) };
        let name = auth.auth.unwrap_or_default();
        if name.is_empty() {
            Some(IntendedEnsemble::Any)
        } else if own_names.iter().any(|own| own.as_bytes() == name) {
            Some(IntendedEnsemble::This)
        } else {
            Some(IntendedEnsemble::Another)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_may_name_this_ensemble_or_none() {
        let named = EnsembleNames(Some(vec!["a".into(), "b".into()]));
        let packet = |name| Auth { scheme: Some("ensemble".into()), auth: name };
        let intended_ensemble = |names: &EnsembleNames, name| names.intended_ensemble(&packet(name)).unwrap();
        for (name, expected) in [
            (None, IntendedEnsemble::Any),
            (Some(&b""[..]), IntendedEnsemble::Any),
            (Some(b"b"), IntendedEnsemble::This),
            (Some(b" b"), IntendedEnsemble::Another),
            (Some(b"a,b"), IntendedEnsemble::Another),
        ] {
            assert_eq!(intended_ensemble(&named, name), expected, "{name:?}");
            assert_eq!(intended_ensemble(&EnsembleNames::default(), name), IntendedEnsemble::Any);
        }
        assert_eq!(intended_ensemble(&EnsembleNames(Some(Vec::new())), Some(b"a")), IntendedEnsemble::Another);
        assert_eq!(named.intended_ensemble(&Auth { scheme: Some("digest".into()), auth: Some(b"a") }), None);
    }
}
