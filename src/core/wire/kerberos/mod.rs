//! Kerberos 5 without a C library, as far as ZooKeeper servers and clients need it: authentication to a service with GSS-API (RFC
//! 4121), and the messages exchanged with a KDC (RFC 4120). No I/O: `security::kerberos` contacts the KDC and reads files.
//!
//! ```text
//! client: KDC ─► ServiceTicket ─► Initiator ── token ──► Acceptor ◄─ Keytab :service
//!                                     │ ◄───── reply ─────── │
//!                            SecurityContext ◄──────► SecurityContext
//! ```

mod acceptor;
mod bytes;
mod context;
mod credential_cache;
mod der_types;
mod encryption;
mod error;
mod error_code;
mod initiator;
mod kdc;
mod keytab;
mod krb5_conf;
mod messages;
mod principal;
mod random;
mod replay;
mod ticket;
mod time;
mod token;

pub use acceptor::{AcceptedLogin, Acceptor};
pub use context::{Protection, SecurityContext};
pub use credential_cache::{CREDENTIAL_CACHE_BYTES_MAX, CredentialCache, CredentialCacheError};
pub use encryption::{EncryptionKey, EncryptionType};
pub use error::{EncryptionTypeName, KerberosError};
pub use initiator::{Initiator, Proof};
pub use kdc::{KdcError, KdcStep, KeytabLogin, TicketRequest, Wanted};
pub use keytab::{KEYTAB_BYTES_MAX, Keytab, KeytabEntry, KeytabError};
pub use krb5_conf::{ConfFile, Include, KdcAddress, Krb5Conf, Krb5ConfError, is_included_name};
pub use principal::{Principal, PrincipalError};
pub use replay::ReplayCache;
pub use ticket::ServiceTicket;

/// The longest accepted token or message, bytes. Tickets of Active Directory list the groups of a user and can have 64 KiB.
pub const TOKEN_BYTES_MAX: usize = 128 << 10;

#[cfg(any(test, feature = "test-fixtures"))]
pub use kdc::tests as kdc_tests;
#[cfg(any(test, feature = "test-fixtures"))]
#[allow(missing_docs, dead_code, unused_imports, reason = "without cfg(test), only the fixtures are left")]
pub mod tests;
