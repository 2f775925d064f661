//! Descriptions of the Kerberos error codes (RFC 4120, 7.5.9).

use super::messages::KrbErrorFields;

impl KrbErrorFields {
    /// What went wrong, for error messages.
    pub(super) fn reason(&self) -> String {
        let reason = match self.code {
            1 => "the client's key has expired",
            2 => "the service's key has expired",
            6 => "the KDC does not know this client",
            7 => "the KDC does not know this service",
            8 => "the KDC has several principals of this name",
            9 => "the client or the service has no key",
            11 => "the requested start time is later than the end time",
            12 => "the KDC's policy does not allow it",
            14 => "the KDC supports none of the encryption types",
            18 => "the client is locked or has been disabled",
            19 => "the service is locked or has been disabled",
            20 => "the ticket-granting ticket has been revoked",
            23 => "the password or key has expired: change it",
            24 => "the key or password is wrong",
            25 => "the KDC needs another kind of pre-authentication",
            29 => "the KDC is not available",
            31 => "the ticket or authenticator is damaged, or encrypted with another key",
            32 => "the ticket has expired",
            33 => "the ticket is not valid yet",
            34 => "the request is a replay",
            35 => "the ticket is not for this service",
            36 => "the ticket belongs to another client",
            37 => "clock skew too great",
            41 => "a message was modified in transit",
            44 => "the service has no key of the ticket's version",
            45 => "the service has no key for the ticket",
            52 => "the response is too long for UDP",
            60 => "generic error",
            68 => "the client belongs to another realm",
            _ => "",
        };
        let text = self.text.as_ref().map(|text| String::from_utf8_lossy(&text.0).replace(char::is_control, " "));
        let text: String = text.unwrap_or_default().chars().take(200).collect();
        match (reason, &*text) {
            ("", "") => format!("error {}", self.code),
            ("", text) => format!("error {}: {text}", self.code),
            (reason, "") => format!("{reason} (error {})", self.code),
            (reason, text) => format!("{reason} (error {}: {text})", self.code),
        }
    }
}
