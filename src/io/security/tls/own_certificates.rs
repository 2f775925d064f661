//! Checks a server's own certificates the way the other side of a connection will.

use std::net::IpAddr;

use rustls::pki_types::UnixTime;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, X509Certificate};
use zkd_core::config::{ClientAuth, ClientIdentity, StoreConfig, TlsConfig, TlsSettings};

use super::caller_check::CallerCheck;
use super::certificate_names::{client_id, hosts, is_for_host};
use super::certificate_path::{CertificateFault, ShownBy, TrustAnchors};
use super::config::provider;
use super::key_selection::StoredKeys;
use super::key_stores::{read_key_store, read_trust_store};
use crate::security::kerberos::run_blocking;
use crate::sockets::resolve::locate;

/// One of a server's own certificates, as rules and revocations see it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct OwnCertificate {
    /// Its ID in the scheme `x509`.
    pub id: String,
    /// Its `notBefore`, seconds since 1970.
    pub not_before: i64,
}

impl OwnCertificate {
    pub(super) fn read(der: &[u8], kind: ClientIdentity) -> Option<Self> {
        let id = client_id(der, kind).ok()?;
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        Some(Self { id, not_before: certificate.validity().not_before.timestamp() })
    }
}

/// One sentence for each use in which this server's certificate would be refused. Stores that cannot be read are not reported.
#[must_use]
pub fn own_certificate_problems(config: &TlsConfig) -> Vec<String> {
    let mut problems = Vec::new();
    // The clients' trust stores are not known here.
    if config.serves_clients()
        && let Some(fault) = fault(&config.client, ShownBy::Server).filter(|fault| !fault.is_untrusted())
    {
        problems.push(format!("ssl.keyStore.location: clients refuse this server: {fault}"));
    }
    if config.serves_clients()
        && config.client.client_key_store.location.is_some()
        && let Some(fault) = fault(&config.client, ShownBy::Client).filter(|fault| !fault.is_untrusted())
    {
        problems.push(format!("ssl.client.keyStore.location: servers refuse this certificate: {fault}"));
    }
    if config.serves_servers() {
        let settings = &config.quorum_settings;
        let is_asked = config.quorum && settings.client_auth != ClientAuth::None;
        let mut refusals = Vec::new();
        refusals.extend(fault(settings, ShownBy::Server).map(|fault| (ShownBy::Server, "", fault)));
        // One fault of one file is reported once.
        if is_asked && (refusals.is_empty() || settings.client_key_store.location.is_some()) {
            let fault = fault(settings, ShownBy::Client);
            refusals.extend(fault.map(|fault| (ShownBy::Client, " when it connects to them", fault)));
        }
        for (shown_by, when, fault) in refusals {
            let (key_store, trust_store) = quorum_store_names(settings, shown_by);
            problems.push(format!(
                "{key_store}.location: other servers with the same {trust_store} refuse this server{when}: {fault}"
            ));
        }
    }
    problems
}

/// Whether a member's trust stores have the CAs of its own certificates, as they do if all members have the same stores.
pub(super) fn trusts_itself(settings: &TlsSettings) -> bool {
    let is_untrusted = |shown_by| fault(settings, shown_by).is_some_and(|fault| fault.is_untrusted());
    !is_untrusted(ShownBy::Server) && (settings.client_auth == ClientAuth::None || !is_untrusted(ShownBy::Client))
}

/// The key store with the certificate that a member presents in this role, and the trust store by which the others verify it.
fn quorum_store_names(settings: &TlsSettings, shown_by: ShownBy) -> (&'static str, &'static str) {
    let is_used = |store: &StoreConfig| shown_by == ShownBy::Client && store.location.is_some();
    let keys = if is_used(&settings.client_key_store) { "ssl.quorum.client.keyStore" } else { "ssl.quorum.keyStore" };
    let trust =
        if is_used(&settings.server_trust_store) { "ssl.quorum.server.trustStore" } else { "ssl.quorum.trustStore" };
    (keys, trust)
}

/// Why members that verify host names would refuse this server. `own` are the hosts in its `server.N` entry,
/// and `sources` the addresses from which it connects to them. `members` are the hosts in all entries.
#[must_use]
pub fn own_host_problem(config: &TlsConfig, own: &[String], sources: &[IpAddr], members: &[String]) -> Option<String> {
    let settings = Some(&config.quorum_settings).filter(|settings| config.quorum && settings.verify_hosts)?;
    let keys = read_key_store(&settings.key_store, &mut Vec::new()).ok()?;
    let advice =
        |setting: &str| format!("get a certificate with that name, or set ssl.quorum.{setting}=false on all servers");
    let start = |shown_by| {
        let (key_store, _) = quorum_store_names(settings, shown_by);
        format!("{key_store}.location: other servers refuse this server's certificate")
    };
    if let Some(why) = wrong_host(&keys, own) {
        return Some(format!("{}: {why}; {}", start(ShownBy::Server), advice("hostnameVerification")));
    }
    let keys = read_key_store(settings.outgoing_key_store(), &mut Vec::new()).ok()?;
    let start = start(ShownBy::Client);
    // The others know a host for this server, which its own entry may not name.
    let named = keys
        .chains()
        .filter_map(|chain| chain.first())
        .map(|certificate| hosts(certificate))
        .filter(|_| own.is_empty());
    let named = named.collect::<Vec<_>>().join(" ");
    let mut hosts = members.to_vec();
    hosts.extend(named.split([',', ' ']).map(str::to_owned));
    if settings.client_auth == ClientAuth::None {
        return None;
    }
    let check = CallerCheck::new(settings)?;
    let is_accepted = |ip: IpAddr| {
        let mut certificates = keys.chains().filter_map(|chain| chain.first());
        certificates.any(|certificate| run_blocking(check.accepts(certificate, ip, hosts.clone())).unwrap_or(false))
    };
    let source = sources.iter().find(|ip| !is_accepted(**ip))?;
    let setting = if own.is_empty() { "hostnameVerification" } else { "clientHostnameVerification" };
    Some(format!("{start} when it connects from {source}, which the certificate does not name; {}", advice(setting)))
}

/// Why the certificate is for none of `own`, unless there are no such hosts. It may wait for a name server.
pub(super) fn wrong_host(keys: &StoredKeys, own: &[String]) -> Option<String> {
    let is_named = |host: &String| is_for(keys, host) || addresses(host).iter().any(|ip| is_for(keys, &ip.to_string()));
    let host = own.first().filter(|_| !own.iter().any(is_named))?;
    Some(format!("it is for {}, not for {host}", hosts(keys.chains().find_map(|chain| chain.first())?)))
}

fn is_for(keys: &StoredKeys, host: &str) -> bool {
    keys.chains().filter_map(|chain| chain.first()).any(|certificate| is_for_host(certificate, host))
}

fn addresses(host: &str) -> Vec<IpAddr> {
    run_blocking(locate(host, 0)).into_iter().flatten().flatten().map(|at| at.ip()).collect()
}

/// `None` if the key store has a certificate that its own trust store accepts. Otherwise the fault of one, preferably that
/// another trust store would accept it.
fn fault(settings: &TlsSettings, shown_by: ShownBy) -> Option<CertificateFault> {
    let store = if shown_by == ShownBy::Client { settings.outgoing_key_store() } else { &settings.key_store };
    fault_of(&read_key_store(store, &mut Vec::new()).ok()?, settings, shown_by)
}

pub(super) fn fault_of(keys: &StoredKeys, settings: &TlsSettings, shown_by: ShownBy) -> Option<CertificateFault> {
    let store = if shown_by == ShownBy::Client { settings.incoming_trust_store() } else { &settings.trust_store };
    let trusted = store.location.as_ref().map(|_| read_trust_store(store, settings, &mut Vec::new()));
    let anchors = TrustAnchors::new(trusted.transpose().ok()?.unwrap_or_default()).ok()?;
    let algorithms = provider(settings).signature_verification_algorithms.all;
    let faults = keys.chains().map(|chain| anchors.verify(chain, algorithms, UnixTime::now(), shown_by).err());
    faults.collect::<Option<Vec<_>>>()?.into_iter().min_by_key(|fault| !fault.is_untrusted())
}
