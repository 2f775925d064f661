//! Finds the KDCs of a realm: in `krb5.conf`, or else in DNS (RFC 4120, 7.2.3). A forged DNS response can only keep a login from
//! succeeding: a KDC's response is accepted only if it is encrypted with a key that the client has.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use zkd_core::wire::kerberos::{KdcAddress, Krb5Conf};

use super::kerberos::TicketError;
use crate::sockets::srv::{look_up_service, system_name_servers};

/// How long records are used without another lookup: for all requests of a login, but not for the next login.
const RECORDS_LIFETIME: Duration = Duration::from_secs(10);
/// The most KDCs that are taken from DNS for each protocol. A large Active Directory lists hundreds.
const KDCS_MAX: usize = 32;

pub(super) struct KdcLocator {
    conf: Arc<Krb5Conf>,
    /// `None`: those of the system.
    name_servers: Option<Vec<SocketAddr>>,
    /// The result of the last lookup and its time, by service and realm.
    known: BTreeMap<(&'static str, String), (Instant, Vec<KdcAddress>)>,
}

impl KdcLocator {
    pub(super) const fn new(conf: Arc<Krb5Conf>, name_servers: Option<Vec<SocketAddr>>) -> Self {
        Self { conf, name_servers, known: BTreeMap::new() }
    }

    /// The KDCs of a realm, the preferred one first. There is at least one.
    pub(super) async fn kdcs(&mut self, realm: &str) -> Result<Vec<KdcAddress>, TicketError> {
        if !self.conf.kdcs(realm).is_empty() {
            return Ok(self.conf.kdcs(realm).to_vec());
        }
        let dns = match self.conf.dns_lookup_kdc {
            false => "dns_lookup_kdc is false".to_owned(),
            true => match self.look_up("_kerberos", realm).await {
                Ok(kdcs) if !kdcs.is_empty() => return Ok(kdcs),
                Ok(_) => format!("DNS has no SRV record for _kerberos._udp.{realm} or _kerberos._tcp.{realm}"),
                Err(failure) => format!("the DNS lookup has failed ({failure})"),
            },
        };
        Err(TicketError::NoKdc { realm: realm.to_owned(), dns })
    }

    /// The KDCs that know a changed key first. There may be none.
    pub(super) async fn primaries(&mut self, realm: &str) -> Vec<KdcAddress> {
        let listed = self.conf.primary_kdcs(realm).to_vec();
        if listed.is_empty() && self.conf.kdcs(realm).is_empty() && self.conf.dns_lookup_kdc {
            return self.look_up("_kerberos-master", realm).await.unwrap_or_default();
        }
        listed
    }

    /// If DNS fails, returns the last known KDCs.
    async fn look_up(&mut self, service: &'static str, realm: &str) -> Result<Vec<KdcAddress>, String> {
        let key = (service, realm.to_owned());
        let known = self.known.get(&key).filter(|(_, kdcs)| !kdcs.is_empty()).cloned();
        if let Some((since, kdcs)) = &known
            && since.elapsed() < RECORDS_LIFETIME
        {
            return Ok(kdcs.clone());
        }
        let servers = self.name_servers.clone().unwrap_or_else(system_name_servers);
        let [udp, tcp] = ["_udp", "_tcp"].map(|protocol| format!("{service}.{protocol}.{realm}"));
        let (udp, tcp) = tokio::join!(look_up_service(&udp, &servers), look_up_service(&tcp, &servers));
        let failure = udp.as_ref().err().or_else(|| tcp.as_ref().err()).cloned();
        let mut kdcs = Vec::<KdcAddress>::new();
        for (addresses, only_tcp) in [(udp, false), (tcp, true)] {
            for address in addresses.into_iter().flatten().take(KDCS_MAX) {
                if !kdcs.iter().any(|kdc| kdc.address.eq_ignore_ascii_case(&address)) {
                    kdcs.push(KdcAddress { address, only_tcp });
                }
            }
        }
        if let Some(failure) = failure.filter(|_| kdcs.is_empty()) {
            kdcs = known.ok_or(failure)?.1;
        }
        self.known.insert(key, (Instant::now(), kdcs.clone()));
        Ok(kdcs)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;
    use crate::security::kerberos_files::tests::conf;
    use crate::sockets::srv::tests::{name_server, record};

    #[tokio::test]
    async fn dns_is_asked_for_realms_without_a_kdc_line() {
        static IS_DOWN: AtomicBool = AtomicBool::new(false);
        let server = name_server(|name| match name {
            _ if IS_DOWN.load(Relaxed) => None,
            "_kerberos._udp.AD.TEST" | "_kerberos._udp.LISTED.TEST" => Some(vec![record(0, 0, "a.test", 88)]),
            "_kerberos._tcp.AD.TEST" => Some(vec![record(0, 0, "A.test", 88), record(1, 0, "b.test", 88)]),
            "_kerberos-master._tcp.AD.TEST" => Some(vec![record(0, 0, "b.test", 88)]),
            _ => Some(Vec::new()),
        })
        .await;
        let locator = |text| KdcLocator::new(conf(text), Some(vec![server]));
        let kdc = |address: &str, only_tcp| KdcAddress { address: address.to_owned(), only_tcp };
        let mut usual = locator("[realms]\nLISTED.TEST = {\nkdc = c.test\n}");
        let found = Ok(vec![kdc("a.test:88", false), kdc("b.test:88", true)]);
        assert_eq!(usual.kdcs("AD.TEST").await, found);
        assert_eq!(usual.primaries("AD.TEST").await, [kdc("b.test:88", true)]);
        assert_eq!(usual.kdcs("LISTED.TEST").await, Ok(vec![kdc("c.test:88", false)]));
        assert!(usual.kdcs("NO.TEST").await.unwrap_err().to_string().contains("DNS has no SRV record"));
        let forbidden = locator("[libdefaults]\ndns_lookup_kdc = false").kdcs("AD.TEST").await;
        assert!(forbidden.unwrap_err().to_string().contains("dns_lookup_kdc is false"));

        IS_DOWN.store(true, Relaxed);
        usual.known.values_mut().for_each(|(since, _)| *since -= RECORDS_LIFETIME);
        assert_eq!(usual.kdcs("AD.TEST").await, found);
        assert!(usual.kdcs("NO.TEST").await.unwrap_err().to_string().contains("the DNS lookup has failed"));
    }
}
