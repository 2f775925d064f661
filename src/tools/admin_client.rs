//! HTTP requests to the admin server, for `zkd probe` and `zkd top`.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use reqwest::Client;
use reqwest::redirect::Policy;

use crate::client::overview::Endpoint;
use crate::config::Config;
use crate::terminal::signals::runtime;

/// Timeout for connecting and for each read. The first `top` request on a large tree takes several seconds.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The address of the admin server in this configuration. `None` if it is off or needs HTTPS.
pub(super) fn http_address(config: &Config) -> Option<String> {
    let admin = &config.admin;
    let is_http = admin.enabled && !admin.force_https;
    is_http.then(|| Endpoint::on_this_machine(admin.host.as_deref(), admin.port).to_string())
}

/// Sends a GET request over plain HTTP to `address` (HOST:PORT). Returns the status and the body of the response.
pub(super) fn get(address: &str, path: &str) -> anyhow::Result<(u16, String)> {
    let context = || format!("cannot query the admin server at {address}");
    // Inside a URL, a missing port would silently mean port 80.
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    ensure!(has_port && !address.contains(['/', '@', '?', '#']), "{}: expected HOST:PORT", context());
    let response = runtime()?.block_on(request(&format!("http://{address}{path}")));
    response.map_err(|error| anyhow!(root_cause(error))).with_context(context)
}

async fn request(url: &str) -> reqwest::Result<(u16, String)> {
    let client = Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        // Plain HTTP needs no root certificates, and a minimal container image has none to load.
        .tls_certs_only(Vec::new())
        .connect_timeout(TIMEOUT)
        .read_timeout(TIMEOUT)
        .build()?;
    let response = client.get(url).send().await?;
    let status = response.status().as_u16();
    Ok((status, String::from_utf8_lossy(&response.bytes().await?).into_owned()))
}

/// The innermost cause of an error, such as "Connection refused". The outer ones only repeat the address.
pub(super) fn root_cause(error: reqwest::Error) -> String {
    anyhow::Error::new(error).root_cause().to_string()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Sends a request to a server that replies with `response` and closes the connection.
    fn get_from_mock(response: &'static str) -> anyhow::Result<(u16, String)> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        thread::spawn(move || {
            let (mut socket, _) = listener.accept().expect("a connection");
            BufReader::new(&socket).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            socket.write_all(response.as_bytes()).expect("written");
        });
        get(&address, "/readyz?verbose")
    }

    #[test]
    fn any_status_is_returned_and_redirects_are_not_followed() {
        let unavailable = get_from_mock("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 2\r\n\r\nno");
        assert_eq!(unavailable.expect("a response"), (503, "no".to_owned()));
        let redirect = get_from_mock("HTTP/1.1 302 Found\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n");
        assert_eq!(redirect.expect("a response"), (302, String::new()));
    }

    #[test]
    fn a_server_that_does_not_speak_http_is_an_error() {
        for response in ["", "imok\r\n\r\n"] {
            let error = get_from_mock(response).expect_err(response).to_string();
            assert!(error.starts_with("cannot query the admin server at 127.0.0.1:"), "{error}");
        }
    }
}
