//! Hostname verification of a server that has connected to this one: does its certificate belong to its address?

use std::net::IpAddr;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;
use zkd_core::config::TlsSettings;

use super::certificate_names::{allows_server_auth, exact_dns_names, is_for_host};
use crate::sockets::caller_names::NameService;
use crate::sockets::resolve::{cached_names, has_address};

/// Which certificates are accepted for a name that no member has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Newcomers {
    None,
    /// Those that are valid for a server too, as the members' own are. That keeps the clients of the same CA out.
    WithServerAuth,
    All,
}

/// The check of `ssl.quorum.clientHostnameVerification`.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallerCheck {
    /// A new server must connect before it is a member.
    newcomers: Newcomers,
    /// As in Apache, only on request (CVE-2026-24281).
    uses_reverse_lookup: bool,
    dns: NameService,
}

impl CallerCheck {
    /// `None` if the settings turn the check off.
    pub(super) fn new(settings: &TlsSettings) -> Option<Self> {
        if !settings.verify_hosts || settings.verify_client_hosts == Some(false) {
            return None;
        }
        let newcomers = match settings.reverse_lookups {
            Some(false) => Newcomers::None,
            Some(true) => Newcomers::All,
            // The members themselves connect with certificates that are only for clients.
            None if settings.client_key_store.location.is_some() => Newcomers::All,
            None => Newcomers::WithServerAuth,
        };
        Some(Self { newcomers, uses_reverse_lookup: settings.reverse_lookups == Some(true), dns: NameService::SYSTEM })
    }

    /// Whether the certificate contains `ip`, or an accepted name that resolves to it.
    pub(super) async fn accepts(self, certificate: &[u8], ip: IpAddr, member_hosts: Vec<String>) -> bool {
        if is_for_host(certificate, &ip.to_string()) {
            return true;
        }
        let may_be_newcomer = match self.newcomers {
            Newcomers::None => false,
            Newcomers::WithServerAuth => allows_server_auth(certificate),
            Newcomers::All => true,
        };
        // Cached names come first, because they work while DNS is down. One of them is that of a newcomer which
        // `zkd member add` has removed again for a moment.
        let mut known = member_hosts;
        if may_be_newcomer {
            known.extend(cached_names());
        }
        known.retain(|host| is_for_host(certificate, host));
        let lookups: FuturesUnordered<_> = known.into_iter().map(|host| has_address(host, ip)).collect();
        if lookups.any(std::future::ready).await {
            return true;
        }
        if !may_be_newcomer {
            return false;
        }
        // A wildcard cannot be looked up, and a common name may be a person's. Those need the reverse lookup.
        let mut lookups = FuturesUnordered::new();
        if self.uses_reverse_lookup {
            let certificate = certificate.to_vec();
            lookups.push(self.dns.confirms_reverse_name(ip, move |name| is_for_host(&certificate, name)));
        }
        lookups.extend(exact_dns_names(certificate).into_iter().map(|name| self.dns.confirms_name(name, ip)));
        timeout(self.dns.timeout, lookups.any(std::future::ready)).await.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::SocketAddr;
    use std::sync::OnceLock;
    use std::time::Duration;

    use super::super::certificate_path::test_chains::{CLIENT_AUTH, CertificateDraft, IssuedChain, authority, leaf};
    use super::*;
    use crate::sockets::resolve::{has_cached_address, no_address};

    const CALLER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 4));

    /// Names that begin with `here` have the caller's address.
    fn forward(name: &str) -> io::Result<Vec<SocketAddr>> {
        let is_here = name.starts_with("here") || name.starts_with(|first: char| first.is_ascii_digit());
        let ip = if is_here { CALLER } else { IpAddr::from([192, 0, 2, 5]) };
        Ok(vec![SocketAddr::new(ip, 0)])
    }

    const DNS: NameService = NameService { forward, reverse: |_| None, ..NameService::SYSTEM };

    fn certificate_for(name: &str) -> CertificateDraft {
        leaf("CN=server").names(&[&format!("DNS:{name}")])
    }

    async fn accepts(reverse_lookups: Option<bool>, dns: NameService, draft: CertificateDraft) -> bool {
        let settings = TlsSettings { reverse_lookups, ..TlsSettings::default() };
        let check = CallerCheck { dns, ..CallerCheck::new(&settings).expect("on by default") };
        let chain = IssuedChain::new(&[draft, authority("CN=root")]);
        check.accepts(&chain.presented[0], CALLER, Vec::new()).await
    }

    // An accepted name enters the process's cache, and its next use would ask the real DNS. So each is accepted only once.

    #[tokio::test]
    async fn a_newcomer_needs_a_name_that_resolves_to_its_address() {
        assert!(accepts(None, DNS, certificate_for("here.named.invalid")).await);
        assert!(!accepts(None, DNS, certificate_for("there.named.invalid")).await);
        for address in ["192.0.2.4", "3221225988", "0xC0000204"] {
            assert!(!accepts(None, DNS, certificate_for(address)).await, "{address} is no DNS name");
        }
    }

    #[tokio::test]
    async fn a_reverse_name_is_used_only_on_request_and_must_resolve_back() {
        let confirmed = NameService { reverse: |_| Some("here.wild.invalid".to_owned()), ..DNS };
        let forged = NameService { reverse: |_| Some("there.wild.invalid".to_owned()), ..DNS };
        assert!(!accepts(None, confirmed, certificate_for("*.wild.invalid")).await);
        assert!(!accepts(Some(true), DNS, certificate_for("*.wild.invalid")).await);
        assert!(!accepts(Some(true), forged, certificate_for("*.wild.invalid")).await);
        assert!(!accepts(Some(true), confirmed, certificate_for("*.other.invalid")).await);
        assert!(accepts(Some(true), confirmed, certificate_for("*.wild.invalid")).await);

        let confirmed = NameService { reverse: |_| Some("here.common.invalid".to_owned()), ..DNS };
        assert!(!accepts(None, confirmed, leaf("CN=here.common.invalid")).await);
        assert!(accepts(Some(true), confirmed, leaf("CN=here.common.invalid")).await);
    }

    #[tokio::test]
    async fn the_setting_decides_about_clients_and_newcomers() {
        let client = || certificate_for("here.client.invalid").purposes(&[CLIENT_AUTH]);
        assert!(!accepts(None, DNS, client()).await);
        assert!(accepts(Some(true), DNS, client()).await);
        assert!(!accepts(Some(false), DNS, certificate_for("here.strict.invalid")).await);
        assert!(accepts(Some(false), DNS, leaf("CN=server").names(&["IP:192.0.2.4"])).await);
    }

    #[tokio::test]
    async fn a_name_is_refused_until_dns_has_responded() {
        /// Lookups block until it is set.
        static RESPONDS: OnceLock<()> = OnceLock::new();
        fn slow(name: &str) -> io::Result<Vec<SocketAddr>> {
            RESPONDS.wait();
            forward(name)
        }
        let down = NameService { forward: |_| Err(no_address()), ..DNS };
        assert!(!accepts(None, down, certificate_for("here.down.invalid")).await);

        let too_slow = NameService { forward: slow, timeout: Duration::from_millis(50), ..DNS };
        let mut in_time =
            Box::pin(accepts(None, NameService { forward: slow, ..DNS }, certificate_for("here.slow.invalid")));
        tokio::select! {
            _ = &mut in_time => panic!("DNS has not responded"),
            is_accepted = accepts(None, too_slow, certificate_for("here.late.invalid")) => assert!(!is_accepted),
        }
        RESPONDS.set(()).expect("set once");
        assert!(in_time.await, "a slow response is awaited");
        assert!(has_cached_address("here.slow.invalid", CALLER));
    }
}
