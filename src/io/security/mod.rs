//! TLS with its key stores and revocation checks, and the parts of Kerberos that need files or a KDC. ACLs and the SASL exchanges need
//! no I/O, and are in `database::auth`.

pub(crate) mod java_files;
mod kdc;
mod kdc_locator;
mod kerberos;
mod kerberos_check;
mod kerberos_fetcher;
mod kerberos_files;
pub(crate) mod keytab_files;
mod random;
mod ticket_cache;
pub mod tls;
pub(crate) mod watched_files;

pub(crate) use kerberos::wall_clock;
pub use kerberos::{KerberosLogin, TicketError};
pub use kerberos_check::{ClientFindings, check_kerberos_client};
pub use kerberos_files::{KerberosCredentials, kerberos_credentials, krb5_conf};
pub(crate) use random::secret_bytes;
pub use ticket_cache::CacheLocation;
pub use tls::{ClientTls, QuorumTls, Stream, Tls, TlsError, TlsMode, explain_for_user, is_not_tls, is_tls_error};
pub(crate) use tls::{EXPIRY_NOTICE_S, is_refusal};
