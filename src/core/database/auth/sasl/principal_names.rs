//! Maps Kerberos principals to the ids that ACLs use.

use super::{SaslUser, is_valid};
use crate::config::NameRules;

/// The rules for ids in ACLs. `security.auth_to_local` may replace the name, and then host and realm follow, unless they are
/// removed.
#[derive(Clone, Debug, Default)]
pub struct PrincipalNames {
    /// `security.auth_to_local`.
    pub rules: NameRules,
    /// The default realm of Kerberos.
    pub default_realm: Option<Box<str>>,
    /// `kerberos.removeHostFromPrincipal`.
    pub remove_host: bool,
    /// `kerberos.removeRealmFromPrincipal`.
    pub remove_realm: bool,
}

impl PrincipalNames {
    /// The ACL id of a principal. `None` if ACLs cannot contain its name: it has more than two components, or contains
    /// separator characters.
    pub(super) fn acl_id(&self, user: &SaslUser) -> Option<String> {
        match user {
            SaslUser::Name(name) if !is_valid(name) => None,
            SaslUser::Name(name) => match name.split_once('@') {
                Some((components, realm)) => {
                    let components: Vec<_> = components.split('/').map(str::to_owned).collect();
                    self.id(&components, realm)
                }
                None => Some(name.clone()),
            },
            SaslUser::Principal(principal) => self.id(principal.components(), principal.realm()),
        }
    }

    fn id(&self, components: &[String], realm: &str) -> Option<String> {
        let (name, host) = match components {
            [name] => (name, None),
            [name, host] => (name, Some(host)),
            _ => return None,
        };
        // With a separator inside a part, one principal could get the id of another.
        let has_separator = |part: &str| part.contains(['/', '@']);
        if components.iter().any(|part| has_separator(part)) || has_separator(realm) {
            return None;
        }
        let user = self.rules.user(components, realm, self.default_realm.as_deref());
        // A name that matches no rule is kept whole.
        let removes_host = user.is_some() && self.remove_host;
        let removes_realm = user.is_some() && self.remove_realm;
        let mut id = user.unwrap_or_else(|| name.clone());
        if let Some(host) = host
            && !removes_host
        {
            id = format!("{id}/{host}");
        }
        if !removes_realm {
            id = format!("{id}@{realm}");
        }
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::kerberos::Principal;

    #[test]
    fn host_and_realm_are_removed_only_from_names_with_a_rule() {
        let names = |remove| PrincipalNames {
            default_realm: Some("EXAMPLE.COM".into()),
            remove_host: remove,
            remove_realm: remove,
            ..PrincipalNames::default()
        };
        let id = |remove, name: &str| {
            let principal = SaslUser::Principal(Principal::parse(name, None).expect("valid"));
            let id = names(remove).acl_id(&principal);
            assert_eq!(names(remove).acl_id(&SaslUser::Name(name.to_owned())), id, "{name}");
            id
        };
        // As Apache ZooKeeper 3.9.5 names them.
        for (name, short) in [
            ("bob@EXAMPLE.COM", "bob"),
            ("bob@OTHER", "bob@OTHER"),
            ("zk/host.example.com@EXAMPLE.COM", "zk"),
            ("zookeeper/h@OTHER", "zookeeper/h@OTHER"),
        ] {
            assert_eq!((id(false, name).as_deref(), id(true, name).as_deref()), (Some(name), Some(short)));
        }
        assert_eq!(id(false, "a/b/c@EXAMPLE.COM"), None);
        let tricky = Principal::parse(r"zk\/host@EXAMPLE.COM", None).expect("valid");
        assert_eq!(names(false).acl_id(&SaslUser::Principal(tricky)), None, "this is not zk/host");
        assert_eq!(names(true).acl_id(&SaslUser::Name("bob".to_owned())).as_deref(), Some("bob"));
    }
}
