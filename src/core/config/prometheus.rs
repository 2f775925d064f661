//! Settings of the Prometheus metrics endpoint.

use super::values::{ValueResult, ValueText, expected};
use super::{ClientAuth, PrometheusConfig, TlsSettings};

/// Apache's default up to 3.9. From 3.10 on, Apache has none and demands one of the two ports.
const DEFAULT_HTTP_PORT: u16 = 7000;

impl PrometheusConfig {
    /// The port for HTTP. If only `httpsPort` is set, there is none.
    #[must_use]
    pub fn plain_port(&self) -> Option<u16> {
        match self.http_port {
            Some(port) => u16::try_from(port).ok(),
            None => self.secure_port().is_none().then_some(DEFAULT_HTTP_PORT),
        }
    }

    /// The port for HTTPS.
    #[must_use]
    pub fn secure_port(&self) -> Option<u16> {
        u16::try_from(self.https_port).ok()
    }

    /// The TLS settings of the port for HTTPS, if there is one.
    #[must_use]
    pub fn https(&self) -> Option<TlsSettings> {
        let client_auth = match (self.need_client_auth, self.want_client_auth) {
            (true, _) => ClientAuth::Need,
            // Without a trust store, a client's certificate could not be verified.
            (false, true) if self.tls.trust_store.location.is_some() => ClientAuth::Want,
            (false, _) => ClientAuth::None,
        };
        (self.enabled && self.secure_port().is_some()).then(|| TlsSettings { client_auth, ..self.tls.clone() })
    }

    /// Checks for missing or conflicting settings.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.enabled && self.plain_port().is_none() && self.secure_port().is_none() {
            return Err("metrics for Prometheus need metricsProvider.httpPort or metricsProvider.httpsPort".to_owned());
        }
        match self.https() {
            Some(tls) => tls.check("metricsProvider.httpsPort", "metricsProvider.ssl.", self.need_client_auth),
            None => Ok(()),
        }
    }
}

/// Parses `metricsProvider.className`.
pub(super) fn is_prometheus(value: &mut ValueText<'_>) -> ValueResult<bool> {
    match value.text.strip_prefix("org.apache.zookeeper.metrics.") {
        Some("prometheus.PrometheusMetricsProvider") => Ok(true),
        Some("impl.DefaultMetricsProvider" | "impl.NullMetricsProvider") => Ok(false),
        _ => expected(
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider or one of Apache's other providers",
        ),
    }
}

/// Whether a key after `ssl.` also exists after `metricsProvider.ssl.`.
pub(super) fn has_tls_key(name: &str) -> bool {
    let is_of_store = name.starts_with("keyStore.") || name.starts_with("trustStore.");
    (is_of_store && !name.ends_with("passwordPath")) || ["enabledProtocols", "ciphersuites"].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn https_for_metrics_needs_a_key_store_and_a_trust_store() {
        let set = |text: &str| {
            let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
            let config = Config::parse("z", &format!("dataDir=/d\nmetricsProvider.className={class}\n{text}"), &[]);
            config.map(|config| config.prometheus).map_err(|error| error.to_string())
        };
        let ports = |text: &str| set(text).map(|config| (config.plain_port(), config.secure_port()));
        assert_eq!(ports(""), Ok((Some(7000), None)));
        assert_eq!(ports("metricsProvider.httpPort=0"), Ok((Some(0), None)));
        assert!(ports("metricsProvider.httpPort=-1").unwrap_err().contains("need metricsProvider.httpPort or"));

        let why = set("metricsProvider.httpsPort=7001").unwrap_err();
        assert!(why.contains("metricsProvider.httpsPort needs metricsProvider.ssl.keyStore.location"), "{why}");
        let key = "metricsProvider.httpsPort=7001\nmetricsProvider.ssl.keyStore.location=/k.pem\n";
        let why = set(key).unwrap_err();
        assert!(why.contains("ssl.trustStore.location") && why.contains("need.client.auth=false"), "{why}");

        let auth = |text: &str| set(&format!("{key}{text}")).expect("valid").https().map(|tls| tls.client_auth);
        let trust = "metricsProvider.ssl.trustStore.location=/t.pem\n";
        let optional = "metricsProvider.ssl.need.client.auth=false\n";
        assert_eq!(auth(trust), Some(ClientAuth::Need));
        assert_eq!(auth(optional), Some(ClientAuth::None));
        assert_eq!(auth(&format!("{trust}{optional}")), Some(ClientAuth::Want));
        assert_eq!(
            ports(&format!("{key}{trust}")),
            Ok((None, Some(7001))),
            "with httpsPort alone, there is no port for HTTP"
        );
        assert_eq!(ports(&format!("{key}{trust}metricsProvider.httpPort=7000")), Ok((Some(7000), Some(7001))));
    }

    #[test]
    fn apaches_metrics_providers_are_accepted() {
        let set = |class: &str| Config::parse("z", &format!("dataDir=/d\nmetricsProvider.className={class}"), &[]);
        let prometheus = set("org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider").expect("known");
        assert!(prometheus.prometheus.enabled && prometheus.prometheus.plain_port() == Some(7000));
        assert!(!set("org.apache.zookeeper.metrics.impl.DefaultMetricsProvider").expect("known").prometheus.enabled);
        assert!(set("org.nosuch.Provider").is_err());
    }
}
