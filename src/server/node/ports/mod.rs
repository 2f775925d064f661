//! Opens the ports other than the client port: for elections, for learners, for the admin server and for Prometheus.

pub(super) mod ensemble_ports;
pub(super) mod http_ports;
