//! Turns the parsed configuration into what the parts of a server need: derived settings, TLS keys and Kerberos keytabs. It also
//! applies reloaded settings to a running server.

pub(super) mod kerberos_keys;
pub(super) mod live_settings;
pub(super) mod peer_config;
pub(super) mod settings;
pub(super) mod tls_keys;
