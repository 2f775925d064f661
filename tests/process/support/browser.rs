//! The requests of the console's page.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{Answer, ask_http, succeed};

/// A page of one console, with its cookie and its token.
pub(crate) struct Browser {
    pub(crate) address: SocketAddr,
    /// `NAME=VALUE`.
    pub(crate) cookie: String,
    token: String,
}

impl Browser {
    pub(crate) fn anonymous(address: SocketAddr) -> Self {
        Self { address, cookie: String::new(), token: String::new() }
    }

    /// Returns `None` if the login is refused.
    pub(crate) fn log_in(address: SocketAddr, login: &Value) -> Option<Self> {
        let mut browser = Self::anonymous(address);
        browser.cookie = browser.post("login", login).header("set-cookie")?.split(';').next()?.to_owned();
        browser.token = browser.session()["token"].as_str()?.to_owned();
        Some(browser)
    }

    pub(crate) fn with_password(address: SocketAddr, name: &str, password: &str) -> Option<Self> {
        Self::log_in(address, &json!({ "name": name, "password": password }))
    }

    pub(crate) fn open_link(link: &str) -> Option<Self> {
        let (address, token) = link.trim().strip_prefix("http://")?.split_once("/#/?token=")?;
        Self::log_in(address.parse().expect("an address"), &json!({ "token": token }))
    }

    /// Opens the link that `zkd console` prints with these options.
    pub(crate) fn from_command(options: &[&str]) -> Self {
        Self::open_link(&succeed(&[&["console", "--timeout", "20s"], options].concat())).expect("the link logs in")
    }

    pub(crate) fn session(&self) -> Value {
        serde_json::from_slice(&self.get("session").body).expect("JSON")
    }

    pub(crate) fn get(&self, route: &str) -> Answer {
        self.send("GET", route, "")
    }

    pub(crate) fn post(&self, route: &str, body: &Value) -> Answer {
        self.send("POST", route, &body.to_string())
    }

    fn send(&self, method: &str, route: &str, body: &str) -> Answer {
        let Self { address, cookie, token } = self;
        let headers = format!("Content-Type: application/json\r\nCookie: {cookie}\r\nX-Console-Token: {token}\r\n");
        ask_http(*address, method, &format!("/console/{route}"), &headers, body.as_bytes())
    }
}
