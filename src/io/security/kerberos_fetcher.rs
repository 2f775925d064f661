//! Gets a service ticket from the KDC: logs in with a ticket cache or a keytab, and follows referrals to the service's realm.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use zkd_core::wire::kerberos::{KdcStep, KeytabLogin, Krb5Conf, Principal, ServiceTicket, TicketRequest, Wanted};

use super::kdc::KdcClient;
use super::kerberos::{TicketError, wall_clock, warn_of_old_ticket};
use super::kerberos_files::KerberosCredentials;
use super::keytab_files::read_keytab;
use super::random::secret_bytes;
use super::ticket_cache::CacheLocation;

/// The maximum number of realms on the trust path from the client's realm to the service's.
pub(super) const REALMS_MAX: usize = 10;

/// Which ticket is needed.
pub(super) struct TicketOrder {
    pub(super) service: Principal,
    /// Whom it must be for, if the credentials leave that open.
    pub(super) client: Option<Principal>,
    /// The service has refused the previous ticket.
    pub(super) replaces_refused: bool,
    pub(super) since: Instant,
}

pub(super) struct TicketFetcher {
    conf: Arc<Krb5Conf>,
    credentials: KerberosCredentials,
    kdcs: KdcClient,
    /// The ticket-granting ticket (TGT) of the client's realm.
    login: Option<ServiceTicket>,
    /// How many logins with the keytab have succeeded.
    keytab_logins: u64,
    /// When no KDC could be reached for the last time.
    outage: Option<(Instant, TicketError)>,
}

impl TicketFetcher {
    pub(super) fn new(conf: Arc<Krb5Conf>, credentials: KerberosCredentials) -> Self {
        Self { kdcs: KdcClient::new(Arc::clone(&conf)), conf, credentials, login: None, keytab_logins: 0, outage: None }
    }

    pub(super) async fn fetch(&mut self, order: &TicketOrder) -> Result<ServiceTicket, TicketError> {
        // This order has waited for another one, which has just tried all KDCs.
        if let Some((_, error)) = self.outage.as_ref().filter(|(time, _)| *time > order.since) {
            return Err(error.clone());
        }
        if order.replaces_refused {
            self.kdcs.prefer_primary(order.service.realm()).await;
            if matches!(self.credentials, KerberosCredentials::Cache { .. }) {
                // The service may have refused the client, and `kinit` may have been run for the right one since.
                let _keeps_current = self.log_in(order, true).await;
            }
        }
        let fetched = self.log_in_and_fetch(order).await;
        if let Err(error @ TicketError::Unreachable { .. }) = &fetched {
            self.outage = Some((Instant::now(), error.clone()));
        }
        fetched
    }

    async fn log_in_and_fetch(&mut self, order: &TicketOrder) -> Result<ServiceTicket, TicketError> {
        let logins_before = self.keytab_logins;
        let login = match self.login.clone().filter(|login| !login.is_expired(wall_clock())) {
            Some(login) if !login.is_old(wall_clock()) => login,
            Some(old) => self.log_in(order, true).await.unwrap_or_else(|error| {
                warn_of_old_ticket(&old.service, &error);
                old
            }),
            None => self.log_in(order, true).await?,
        };
        match self.follow_referrals(login.clone(), &order.service).await {
            // KDCs have many error codes for a TGT that was revoked, or whose key has changed. So any refusal is worth a new TGT.
            Err(refusal @ TicketError::Refused { .. }) if self.keytab_logins == logins_before => {
                match self.log_in(order, false).await {
                    Ok(new) if !new.is_same(&login) => self.follow_referrals(new, &order.service).await,
                    Ok(_) | Err(TicketError::File { .. }) => Err(refusal),
                    Err(error) => Err(error),
                }
            }
            fetched => fetched,
        }
    }

    /// Gets a TGT. As in Java's `Krb5LoginModule`, a keytab is used if the ticket cache has no TGT of the principal. It is also
    /// used if that TGT is due for renewal, or unless `trusts_cache`.
    async fn log_in(&mut self, order: &TicketOrder, trusts_cache: bool) -> Result<ServiceTicket, TicketError> {
        let login = match self.credentials.clone() {
            KerberosCredentials::Cache { cache, client } => {
                self.log_in_with_cache(&cache, client.as_ref().or(order.client.as_ref())).await?
            }
            KerberosCredentials::Keytab { path, client, cache } => {
                let cached = cache.filter(|_| trusts_cache).and_then(|cache| cache.login(Some(&client)).ok());
                match cached.filter(|login| login.client == client) {
                    Some(login) if !login.is_old(wall_clock()) => login,
                    old => self.log_in_with_keytab(&path, &client).await.or_else(|error| old.ok_or(error))?,
                }
            }
        };
        if self.login.as_ref().is_none_or(|known| !known.is_same(&login)) {
            tracing::info!(client = %login.client, "logged in with Kerberos");
        }
        self.login = Some(login.clone());
        Ok(login)
    }

    async fn log_in_with_keytab(&mut self, path: &Path, client: &Principal) -> Result<ServiceTicket, TicketError> {
        let keytab = read_keytab(path).map_err(|reason| TicketError::File { path: path.to_owned(), reason })?;
        let keys = keytab.login_keys(client, &self.conf.login_types);
        let refused = |reason| TicketError::Refused {
            client: client.clone(),
            service: Principal::ticket_granting(client.realm(), client.realm()),
            reason: Box::new(reason),
        };
        let started = KeytabLogin::start(client.clone(), keys, &self.conf, wall_clock(), random()?);
        let (mut request, mut login) = started.map_err(refused)?;
        loop {
            let step = self.kdcs.ask(client.realm(), &request, |answer| login.on_answer(answer)).await?;
            match step.map_err(refused)? {
                KdcStep::Send(next) => request = next,
                KdcStep::Done(ticket) => {
                    self.keytab_logins += 1;
                    return Ok(*ticket);
                }
            }
        }
    }

    /// A TGT that is due for renewal is renewed, as by `kinit -R`, but not written back.
    async fn log_in_with_cache(
        &mut self,
        cache: &CacheLocation,
        client: Option<&Principal>,
    ) -> Result<ServiceTicket, TicketError> {
        let login = cache.login(client)?;
        if login.is_old(wall_clock()) && login.renewable_until.is_some_and(|until| wall_clock() < until) {
            match self.exchange(&login, Wanted::Renewal).await {
                Ok(renewed) => return Ok(renewed),
                Err(error) => warn_of_old_ticket(&login.service, &error),
            }
        }
        Ok(login)
    }

    /// Asks the KDC of the client's realm, and then those that it refers to.
    async fn follow_referrals(
        &mut self,
        mut granting: ServiceTicket,
        service: &Principal,
    ) -> Result<ServiceTicket, TicketError> {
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

    /// Exchanges the ticket of a ticket-granting service for another ticket.
    async fn exchange(&mut self, granting: &ServiceTicket, wanted: Wanted<'_>) -> Result<ServiceTicket, TicketError> {
        let realm = granting.service.granted_realm().unwrap_or_default();
        let (request, pending) = TicketRequest::start(granting, wanted, &self.conf, wall_clock(), random()?);
        let ticket = self.kdcs.ask(realm, &request, |answer| pending.finish(answer)).await?;
        ticket.map_err(|reason| TicketError::Refused {
            client: granting.client.clone(),
            service: match wanted {
                Wanted::Service(service) => service.clone(),
                Wanted::Renewal => granting.service.clone(),
            },
            reason: Box::new(reason),
        })
    }
}

fn random() -> Result<[u8; 32], TicketError> {
    secret_bytes().map_err(|error| TicketError::System(format!("the system has no random numbers: {error}")))
}
