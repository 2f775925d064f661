//! TLS with its key stores and revocation checks, and the parts of Kerberos that need files or a KDC. ACLs and the SASL exchanges need
//! no I/O, and are in `database::auth`.

mod kdc;
mod kdc_locator;
mod kerberos;
mod kerberos_check;
mod kerberos_fetcher;
mod kerberos_files;
pub mod keytab_files;
mod random;
mod ticket_cache;
pub mod tls;
pub mod watched_files;

pub use kerberos::{KerberosLogin, TicketError, wall_clock};
pub use kerberos_check::{ClientFindings, check_kerberos_client};
pub use kerberos_files::{KerberosCredentials, kerberos_credentials, krb5_conf};
pub use random::secret_bytes;
pub use ticket_cache::CacheLocation;
