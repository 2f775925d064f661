//! The Kerberos client: logs in to the KDC with a keytab or a credential cache, gets service tickets, and caches them for 80% of
//! their lifetime.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::sync::Mutex;

use super::kdc::{Protocol, ask};
use super::random::secret_bytes;
use crate::config::decode;
use crate::wire::kerberos::{
    CREDENTIAL_CACHE_BYTES_MAX, ConfFile, CredentialCache, EncryptionKey, Include, Initiator, KEYTAB_BYTES_MAX,
    KdcError, KdcStep, Keytab, KeytabLogin, Krb5Conf, Krb5ConfError, Principal, Proof, ServiceTicket, TicketRequest,
    Wanted, is_included_name,
};

/// The longest accepted `krb5.conf`, bytes.
const CONF_BYTES_MAX: usize = 1 << 20;
/// The maximum number of realms on the trust path from the client's realm to the service's.
const REALMS_MAX: usize = 10;
/// Delay after a failed attempt to replace a ticket that is still valid. Java's clients wait as long.
const RETRY_MS: i64 = 60_000;

/// What a client logs in with. The file is read at each login, so it can be replaced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KerberosCredentials {
    /// The keys of a principal.
    Keytab {
        /// The file.
        path: PathBuf,
        /// The principal.
        client: Principal,
    },
    /// The tickets that `kinit` has obtained.
    Cache(PathBuf),
}

/// Why there is no ticket.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TicketError {
    /// A keytab or credential cache cannot be used.
    #[error("{} cannot be used: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// `krb5.conf` has no address for a realm.
    #[error("krb5.conf lists no KDC for the realm {0}: add `kdc = HOST` to that realm in the [realms] section")]
    NoKdc(String),
    /// No KDC has answered.
    #[error("cannot reach any KDC for the realm {realm} ({failures})")]
    Unreachable {
        /// The realm.
        realm: String,
        /// What happened at each KDC.
        failures: String,
    },
    /// The KDC refuses to issue a ticket.
    #[error("{client} cannot get a ticket for {service}: {reason}")]
    Refused {
        /// The client principal.
        client: Principal,
        /// The service principal.
        service: Principal,
        /// Why.
        reason: Box<KdcError>,
    },
    /// No cross-realm trust path leads to the service's realm.
    #[error(
        "no cross-realm trust path from {client} to {service}: gave up after referrals through {REALMS_MAX} realms"
    )]
    TooManyRealms {
        /// The client principal.
        client: Principal,
        /// The service principal.
        service: Principal,
    },
    /// The system has no random numbers.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(String),
}

/// A Kerberos client. Its methods may be called from several tasks; only one at a time talks to the KDC.
pub struct KerberosLogin {
    conf: Arc<Krb5Conf>,
    credentials: KerberosCredentials,
    tickets: Mutex<Tickets>,
}

#[derive(Default)]
struct Tickets {
    /// The ticket for the ticket-granting service of the client's realm.
    login: Option<ServiceTicket>,
    services: BTreeMap<Principal, ServiceTicket>,
    /// When to try again to replace old tickets.
    retry_ms: i64,
    /// The last failure, and when it happened.
    failure: Option<(i64, TicketError)>,
}

impl Tickets {
    /// A ticket could not be replaced, but is still valid.
    fn keep_old(&mut self, service: &Principal, error: &TicketError, now_ms: i64) {
        tracing::warn!(%service, %error, "cannot get a new Kerberos ticket; using the current one until it expires");
        self.retry_ms = now_ms + RETRY_MS;
    }
}

impl KerberosLogin {
    /// Creates the client without contacting the KDC.
    #[must_use]
    pub fn new(conf: Arc<Krb5Conf>, credentials: KerberosCredentials) -> Self {
        Self { conf, credentials, tickets: Mutex::default() }
    }

    /// Logs in unless already logged in. Returns the client principal.
    ///
    /// # Errors
    /// See [`TicketError`].
    pub async fn log_in(&self) -> Result<Principal, TicketError> {
        let mut tickets = self.tickets.lock().await;
        self.login_ticket(&mut tickets).await.map(|ticket| ticket.client)
    }

    /// Starts to authenticate to a service. Returns the token for the service, and the initiator that checks its response.
    ///
    /// # Errors
    /// There is no ticket for the service.
    pub async fn start(&self, service: &Principal, proof: Proof) -> Result<(Vec<u8>, Initiator), TicketError> {
        let ticket = self.service_ticket(service).await?;
        Ok(Initiator::start(&ticket, now_ms(), random()?, proof))
    }

    /// A ticket for a service. If the KDC cannot be asked, a ticket that is still valid is used until it expires.
    ///
    /// # Errors
    /// See [`TicketError`].
    pub async fn service_ticket(&self, service: &Principal) -> Result<ServiceTicket, TicketError> {
        let asked_ms = now_ms();
        let mut tickets = self.tickets.lock().await;
        // Another task has just failed to reach the KDCs while this one was waiting for it.
        if let Some((_, error)) = tickets.failure.as_ref().filter(|(failed_ms, _)| *failed_ms > asked_ms) {
            return Err(error.clone());
        }
        let now_ms = now_ms();
        let known = tickets.services.get(service).filter(|ticket| !ticket.is_expired(now_ms)).cloned();
        if let Some(ticket) = &known
            && (!ticket.is_old(now_ms) || now_ms < tickets.retry_ms)
        {
            return Ok(ticket.clone());
        }
        match self.new_ticket(&mut tickets, service).await {
            Ok(ticket) => {
                tickets.services.retain(|_, ticket| !ticket.is_expired(now_ms));
                tickets.services.insert(service.clone(), ticket.clone());
                Ok(ticket)
            }
            Err(error) => match known {
                Some(ticket) => {
                    tickets.keep_old(service, &error, now_ms);
                    Ok(ticket)
                }
                None => {
                    tickets.failure = Some((self::now_ms(), error.clone()));
                    Err(error)
                }
            },
        }
    }

    /// Queries the KDC of the client's realm, and follows its referrals.
    async fn new_ticket(&self, tickets: &mut Tickets, service: &Principal) -> Result<ServiceTicket, TicketError> {
        let mut granting = self.login_ticket(tickets).await?;
        let mut realm = service.realm().to_owned();
        for _realm in 0..REALMS_MAX {
            let here = granting.service.granted_realm().unwrap_or_default().to_owned();
            let is_here = here == realm;
            let wanted = if is_here { service.clone() } else { Principal::ticket_granting(&realm, &here) };
            let ticket = self.exchange(&granting, Wanted::Service(&wanted)).await?;
            match ticket.service.granted_realm() {
                None => return Ok(ticket),
                // The service is in another realm than its name says.
                Some(other) if is_here => other.clone_into(&mut realm),
                Some(_) => {}
            }
            granting = ticket;
        }
        Err(TicketError::TooManyRealms { client: granting.client, service: service.clone() })
    }

    /// The ticket-granting ticket (TGT). Gets a new one if the current one is due for renewal.
    async fn login_ticket(&self, tickets: &mut Tickets) -> Result<ServiceTicket, TicketError> {
        let now_ms = now_ms();
        let known = tickets.login.as_ref().filter(|ticket| !ticket.is_expired(now_ms)).cloned();
        if let Some(ticket) = &known
            && (!ticket.is_old(now_ms) || now_ms < tickets.retry_ms)
        {
            return Ok(ticket.clone());
        }
        let new = match &self.credentials {
            KerberosCredentials::Keytab { path, client } => self.log_in_with_keytab(path, client).await,
            KerberosCredentials::Cache(path) => self.log_in_with_cache(path).await,
        };
        match (new, known) {
            (Ok(ticket), known) => {
                if known.is_none_or(|known| known.expires_ms != ticket.expires_ms) {
                    tracing::info!(client = %ticket.client, "logged in with Kerberos");
                }
                if ticket.is_old(now_ms) {
                    // A credential cache whose ticket cannot be renewed. Somebody may run `kinit`.
                    tickets.retry_ms = now_ms + RETRY_MS;
                }
                tickets.login = Some(ticket.clone());
                Ok(ticket)
            }
            (Err(error), Some(ticket)) => {
                tickets.keep_old(&ticket.service, &error, now_ms);
                Ok(ticket)
            }
            (Err(error), None) => Err(error),
        }
    }

    async fn log_in_with_keytab(&self, path: &Path, client: &Principal) -> Result<ServiceTicket, TicketError> {
        let fail = |reason: String| TicketError::File { path: path.to_owned(), reason };
        let file = read(path, KEYTAB_BYTES_MAX).map_err(|error| fail(error.to_string()))?;
        let keytab = Keytab::parse(&file).map_err(|error| fail(error.to_string()))?;
        let keys: Vec<EncryptionKey> = keytab.newest_keys(client).into_iter().map(|entry| entry.key.clone()).collect();
        let refused = |reason| TicketError::Refused {
            client: client.clone(),
            service: Principal::ticket_granting(client.realm(), client.realm()),
            reason: Box::new(reason),
        };
        let started = KeytabLogin::start(client.clone(), keys, &self.conf, now_ms(), random()?);
        let (mut request, mut login) = started.map_err(refused)?;
        loop {
            let answer = self.ask(client.realm(), &request, |answer| login.on_answer(answer)).await?;
            match answer.map_err(refused)? {
                KdcStep::Send(next) => request = next,
                KdcStep::Done(ticket) => return Ok(*ticket),
            }
        }
    }

    /// Reads the tickets from `kinit`. A TGT that is due for renewal is renewed, as by `kinit -R`, but not written back.
    async fn log_in_with_cache(&self, path: &Path) -> Result<ServiceTicket, TicketError> {
        let fail = |reason: String| TicketError::File { path: path.to_owned(), reason };
        let file = read(path, CREDENTIAL_CACHE_BYTES_MAX).map_err(|error| fail(error.to_string()))?;
        let cache = CredentialCache::parse(&file).map_err(|error| fail(error.to_string()))?;
        let ticket = cache.login().ok_or_else(|| fail("it has no ticket-granting ticket: run kinit".to_owned()))?;
        let now_ms = now_ms();
        if ticket.is_expired(now_ms) {
            return Err(fail(format!("the ticket-granting ticket of {} has expired: run kinit", cache.client)));
        }
        if ticket.is_old(now_ms) && now_ms < ticket.renewable_until_ms {
            return self.exchange(ticket, Wanted::Renewal).await;
        }
        Ok(ticket.clone())
    }

    /// Exchanges the ticket of a ticket-granting service for another ticket.
    async fn exchange(&self, granting: &ServiceTicket, wanted: Wanted<'_>) -> Result<ServiceTicket, TicketError> {
        let realm = granting.service.granted_realm().unwrap_or_default();
        let (request, pending) = TicketRequest::start(granting, wanted, &self.conf, now_ms(), random()?);
        let ticket = self.ask(realm, &request, |answer| pending.finish(answer)).await?;
        ticket.map_err(|reason| TicketError::Refused {
            client: granting.client.clone(),
            service: match wanted {
                Wanted::Service(service) => service.clone(),
                Wanted::Renewal => granting.service.clone(),
            },
            reason: Box::new(reason),
        })
    }

    /// Asks the KDCs of a realm. If `take` finds that the response is too long for UDP, asks again over TCP.
    async fn ask<T>(
        &self,
        realm: &str,
        request: &[u8],
        mut take: impl FnMut(&[u8]) -> Result<T, KdcError>,
    ) -> Result<Result<T, KdcError>, TicketError> {
        let kdcs = self.conf.kdcs(realm);
        if kdcs.is_empty() {
            return Err(TicketError::NoKdc(realm.to_owned()));
        }
        let fail = |failures| TicketError::Unreachable { realm: realm.to_owned(), failures };
        if request.len() <= self.conf.udp_preference_limit {
            match take(&ask(kdcs, request, Protocol::Udp).await.map_err(fail)?) {
                Err(KdcError::TooLongForUdp) => {}
                taken => return Ok(taken),
            }
        }
        Ok(take(&ask(kdcs, request, Protocol::Tcp).await.map_err(fail)?))
    }
}

/// Milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// Reads `krb5.conf` and what it includes.
///
/// # Errors
/// A file cannot be read, or has an error.
pub fn load_krb5_conf(path: &Path) -> Result<Krb5Conf, Krb5ConfError> {
    let name = path.display().to_string();
    let text = read_text(path).map_err(|reason| Krb5ConfError { file: name.clone(), line: 0, reason })?;
    Krb5Conf::parse(&ConfFile { name, text }, &mut |include| match include {
        Include::File(path) => Ok(vec![ConfFile { name: path.to_owned(), text: read_text(Path::new(path))? }]),
        Include::Directory(directory) => {
            let fail = |error: io::Error| format!("{directory} cannot be read: {error}");
            let mut paths = Vec::new();
            for entry in fs::read_dir(directory).map_err(fail)? {
                let entry = entry.map_err(fail)?;
                if entry.file_name().to_str().is_some_and(is_included_name) && entry.path().is_file() {
                    paths.push(entry.path());
                }
            }
            paths.sort();
            let file = |path: PathBuf| Ok(ConfFile { name: path.display().to_string(), text: read_text(&path)? });
            paths.into_iter().map(file).collect()
        }
    })
}

fn read_text(path: &Path) -> Result<String, String> {
    let bytes = read(path, CONF_BYTES_MAX).map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
    Ok(decode(&bytes))
}

fn read(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(io::Error::other(format!("the file is longer than {bytes_max} bytes")));
    }
    Ok(bytes)
}

fn random() -> Result<[u8; 32], TicketError> {
    secret_bytes().map_err(|error| TicketError::Random(error.to_string()))
}
