//! SASL authentication with passwords (DIGEST-MD5) or Kerberos tickets (GSSAPI), for clients (client-protocol.md 9.2) and
//! between servers (election.md 7). A server offers one mechanism: the one for which its JAAS configuration has credentials.

mod advice;
mod digest_md5;
mod directives;
mod gssapi;
mod login;
mod principal_names;

pub use digest_md5::{
    DigestExchange, ExpectedProof, Nonce, NonceGenerator, SaslService, SaslStep, respond_to_challenge,
};
pub use gssapi::{TicketAcceptor, TicketLogin};
pub use login::{LoginContext, LoginExchange, LoginStep, SaslLogins, SaslMechanism, SaslUser};
pub use principal_names::PrincipalNames;

use super::Identity;
use crate::wire::kerberos::KerberosError;
use crate::wire::proto::{IndexedAcl, Perms};

/// Why a login has failed. The messages contain nothing that the other side has sent, so they are safe to log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// The token is longer than the limit.
    #[error("a SASL token of {0} bytes is too long")]
    Long(usize),
    /// The token is not of the form `name=value,…`.
    #[error("a SASL token cannot be parsed")]
    Syntax,
    /// A required directive is missing.
    #[error("a SASL token has no {0}")]
    Missing(&'static str),
    /// A directive appears more than once.
    #[error("a SASL token has {0} more than once")]
    Twice(&'static str),
    /// A directive has an unexpected value.
    #[error("a SASL token has an unexpected {0}")]
    Wrong(&'static str),
    /// There is no such user, or the password is wrong.
    #[error("unknown user or wrong password")]
    Password,
    /// ACLs cannot contain the user's name.
    #[error("the user's name is not valid in ACLs: with a realm, it must be name@realm or name/host@realm")]
    Name,
    /// The user asks to act as another user.
    #[error("the user asks to act as another user")]
    Authorization,
    /// The client has begun a login with a password, and this server accepts only tickets.
    #[error("the client sent no Kerberos ticket; its JAAS configuration probably specifies a password")]
    NoTicket,
    /// The ticket, or what came after it, is not valid.
    #[error(transparent)]
    Kerberos(#[from] KerberosError),
    /// The login has already ended, and a connection can log in only once.
    #[error("a SASL token arrived after authentication had ended")]
    Over,
}

/// Users of SASL, and what an identity of the scheme `sasl` allows.
#[derive(Clone, Debug, Default)]
pub struct ClientLoginConfig {
    /// How clients log in. `None`: SASL is not configured, and every token gets a null token as its response.
    pub logins: Option<SaslLogins>,
    /// How Kerberos principals map to ACL ids.
    pub names: PrincipalNames,
    /// Whether ACLs may contain the scheme `sasl`: an `authProvider.N` setting names its provider.
    pub provider: bool,
    /// `zookeeper.superUser`, `zookeeper.superUser.N`: users that are also the super user.
    pub super_users: Vec<Box<str>>,
    /// `zookeeper.letAnySaslUserDoX`: an ACL entry with this id is for every SASL user.
    pub any_user_id: Option<Box<str>>,
    /// `zookeeper.allowSaslFailedClients`: a client whose login has failed stays connected, without an identity.
    pub allow_failed: bool,
}

impl ClientLoginConfig {
    /// Returns the response to a client's token, and the identities that the client has proven with it.
    ///
    /// # Errors
    /// See [`SaslError`].
    pub(super) fn answer(
        &self,
        exchange: &mut LoginExchange,
        token: &[u8],
        context: LoginContext,
    ) -> Result<(Option<Vec<u8>>, Vec<Identity>), SaslError> {
        let Some(logins) = &self.logins else { return Ok((None, Vec::new())) };
        match logins.step(exchange, SaslService::CLIENTS, token, context)? {
            LoginStep::Challenge(challenge) => Ok((Some(challenge), Vec::new())),
            // `acts_as` is ignored: the client is who it has proven to be.
            LoginStep::Done { user, token, .. } => {
                let id = self.names.acl_id(&user).ok_or(SaslError::Name)?;
                Ok((token, self.identities(&id)))
            }
        }
    }

    fn identities(&self, user: &str) -> Vec<Identity> {
        let is_super = !user.is_empty() && self.super_users.iter().any(|one| &**one == user);
        let identity = Identity::new(super::SASL, user);
        if is_super { vec![identity, Identity::new(super::SUPER, "")] } else { vec![identity] }
    }

    /// Whether an ACL entry with the id `entry` is for the user `id`.
    pub(super) fn matches(&self, entry: &str, id: &str) -> bool {
        self.provider && (id == SUPER_ID || entry == id || self.any_user_id.as_deref() == Some(entry))
    }

    /// The permissions that an indexed ACL grants to the user `id`.
    pub(super) fn permissions_of(&self, acl: IndexedAcl<'_>, id: &str) -> Perms {
        if !self.provider {
            return Perms(0);
        }
        if id == SUPER_ID {
            return acl.perms_of_sasl();
        }
        let own = acl.perms_of(super::SASL, id);
        match &self.any_user_id {
            Some(any_user) => own | acl.perms_of(super::SASL, any_user),
            None => own,
        }
    }
}

/// The user of this name matches every ACL entry of the scheme.
pub(super) const SUPER_ID: &str = "super";

/// Whether an ACL may contain this id: any text without a realm, `name@realm`, or `name/host@realm`.
pub(super) fn is_valid(id: &str) -> bool {
    let Some((name, realm)) = id.split_once('@') else { return true };
    !realm.contains(['/', '@']) && name.matches('/').count() <= 1
}

#[cfg(test)]
mod tests {
    use super::super::AuthConfig;
    use super::*;
    use crate::config::{SaslCredentials, Secret};
    use crate::time::WallTime;
    use crate::wire::proto::{Acl, AclBytes, ErrorCode, Perms};

    fn config(sasl: ClientLoginConfig) -> AuthConfig {
        let names = ["bob", "super", "a/b@c", "a@b@c"];
        let users = names.iter().map(|name| ((*name).to_owned(), Secret("secret".to_owned()))).collect();
        let logins = SaslLogins { mechanism: SaslMechanism::DigestMd5(users), nonces: NonceGenerator::new([5; 32]) };
        AuthConfig { sasl: ClientLoginConfig { logins: Some(logins), ..sasl }, ..AuthConfig::default() }
    }

    fn with_provider() -> ClientLoginConfig {
        ClientLoginConfig { provider: true, ..ClientLoginConfig::default() }
    }

    /// Logs in with this password. Returns the error, the identities, and whether the client accepts the server's last token.
    fn login(config: &AuthConfig, user: &str, password: &str) -> (ErrorCode, Vec<Identity>, bool) {
        let credentials = SaslCredentials { user: user.to_owned(), password: Secret(password.to_owned()) };
        let mut exchange = LoginExchange::default();
        let context = LoginContext { wall: WallTime::UNIX_EPOCH, number: 7 };
        let first = config.answer_sasl(&mut exchange, b"", context);
        assert_eq!((first.error, first.identities), (ErrorCode::OK, Vec::new()));
        let cnonce = NonceGenerator::new([6; 32]).nonce(1);
        let (response, expected) =
            respond_to_challenge(SaslService::CLIENTS, &credentials, &first.token.unwrap(), &cnonce)
                .expect("a challenge");
        let answer = config.answer_sasl(&mut exchange, &response, context);
        assert_eq!(answer.failure.is_some(), answer.token.is_none());
        (answer.error, answer.identities, answer.token.is_some_and(|token| expected.accept(&token).is_ok()))
    }

    #[test]
    fn ids_with_a_realm_have_the_form_of_principals() {
        for good in ["bob", "", "a/b@c", "a/b", "a/b/c", "x@", "@", "/@", "a/@", "a\nb"] {
            assert!(is_valid(good), "{good:?}");
        }
        for bad in ["a@b@c", "a/b/c@d", "@a/b", "a@b/c"] {
            assert!(!is_valid(bad), "{bad:?}");
        }
    }

    #[test]
    fn the_password_decides_who_a_client_is() {
        let known = config(ClientLoginConfig { super_users: vec!["super".into()], ..with_provider() });
        assert_eq!(login(&known, "bob", "secret"), (ErrorCode::OK, vec![Identity::new("sasl", "bob")], true));
        let both = vec![Identity::new("sasl", "super"), Identity::new("super", "")];
        assert_eq!(login(&known, "super", "secret"), (ErrorCode::OK, both, true));
        assert_eq!(login(&known, "a/b@c", "secret").1, [Identity::new("sasl", "a/b@c")]);
        let nobody = |error| (error, Vec::new(), false);
        assert_eq!(login(&known, "a@b@c", "secret"), nobody(ErrorCode::AUTH_FAILED), "the name is not a principal");
        assert_eq!(login(&known, "bob", "secret2"), nobody(ErrorCode::AUTH_FAILED));
        let open = config(ClientLoginConfig { allow_failed: true, ..with_provider() });
        assert_eq!(login(&open, "bob", "secret2"), nobody(ErrorCode::OK));
        let required = AuthConfig { enforced_schemes: vec!["digest".into(), "sasl".into()], ..open };
        assert_eq!(login(&required, "bob", "secret2"), nobody(ErrorCode::SESSION_CLOSED_REQUIRE_AUTH));
        let mut exchange = LoginExchange::default();
        let context = LoginContext { wall: WallTime::UNIX_EPOCH, number: 1 };
        for token in [&b""[..], b"abc", b""] {
            let answer = AuthConfig::default().answer_sasl(&mut exchange, token, context);
            assert_eq!((answer.token, answer.error), (None, ErrorCode::OK), "without users every token gets an answer");
        }
    }

    #[test]
    fn acls_need_the_provider_of_the_scheme() {
        let entry = |id: &'static str| Acl { perms: Perms(31), scheme: Some("sasl".into()), id: Some(id.into()) };
        let allows = |config: &AuthConfig, id: &'static str, user: &str| {
            let acl = AclBytes::encode_list(&[entry(id)]);
            config.allows(AclBytes::decode(&acl).unwrap().1, Perms(0), Perms::READ, &[Identity::new("sasl", user)])
        };
        let known = config(ClientLoginConfig { any_user_id: Some("all".into()), ..with_provider() });
        assert!(allows(&known, "bob", "bob") && allows(&known, "all", "bob") && allows(&known, "bob", "super"));
        assert!(!allows(&known, "bob", "all") && !allows(&known, "super", "bob"));
        let without = config(ClientLoginConfig::default());
        assert!(!allows(&without, "bob", "bob"));
        let fixed = |config: &AuthConfig, entry: Acl<'_>| {
            let bytes = AclBytes::encode_list(&[entry]);
            let fixed = config.fix_up(AclBytes::decode(&bytes).unwrap().1, &[Identity::new("sasl", "bob")]);
            fixed.map(std::borrow::Cow::into_owned)
        };
        let auth = Acl { perms: Perms(31), scheme: Some("auth".into()), id: None };
        assert_eq!(fixed(&known, auth.clone()), Ok(AclBytes::encode_list(&[entry("bob")])));
        assert_eq!(fixed(&known, entry("a@b@c")), Err(ErrorCode::INVALID_ACL));
        assert_eq!(fixed(&known, Acl { id: None, ..entry("") }), Err(ErrorCode::MARSHALLING));
        assert_eq!(fixed(&without, auth), Err(ErrorCode::INVALID_ACL));
        assert_eq!(fixed(&without, entry("x")), Err(ErrorCode::INVALID_ACL));
        let user = Identity::new("sasl", "bob");
        assert_eq!((known.user(&user), without.user(&user)), ("bob", ""));
        let all = [Identity::new("digest", "joe:x"), user, Identity::new("super", ""), Identity::new("ip", "::1")];
        assert_eq!((known.users(&all), without.users(&all)), ("joe,bob,::1".into(), "joe,::1".into()));
    }
}
