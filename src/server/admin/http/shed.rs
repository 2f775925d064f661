//! `shed_connections`: closes some of the client connections, so that these clients go to other servers.

use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::timeout;

use super::super::json::field;
use super::super::view::ServerView;
use super::routes::{HttpCall, HttpResult};
use super::server::document;

/// The maximum size of the request body, bytes.
const BODY_BYTES_MAX: usize = 4096;

pub(super) async fn run(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let read = timeout(Duration::from_millis(admin.config.idle_ms), read_percentage(request.into_body())).await;
    let percentage = match read.unwrap_or_else(|_| Err("Request body is required".to_owned())) {
        Ok(percentage) => percentage,
        Err(why) => return Ok(document(StatusCode::BAD_REQUEST, route, vec![field("error", why)])),
    };
    let count = shed_connections(&admin.view, percentage);
    tracing::info!(from = %visitor.from, count, percentage, "closed client connections for the command shed_connections");
    let fields = vec![field("connections_shed", count), field("percentage_requested", percentage)];
    Ok(document(StatusCode::OK, route, fields))
}

/// Reads the percentage of connections to close from a request body like `{"percentage": 25}`.
async fn read_percentage(body: Incoming) -> Result<i64, String> {
    match Limited::new(body, BODY_BYTES_MAX).collect().await {
        Ok(body) => parse_percentage(&body.to_bytes()),
        Err(error) => Err(unreadable(&error.to_string())),
    }
}

fn unreadable(why: &str) -> String {
    format!("Invalid JSON or failed to read request body: {why}")
}

/// As in Apache, the number may be in quotes, and any other value means 0.
fn parse_percentage(body: &[u8]) -> Result<i64, String> {
    let missing = || "Missing required field: percentage".to_owned();
    if body.trim_ascii().is_empty() {
        return Err(missing());
    }
    let json: Value = serde_json::from_slice(body).map_err(|error| unreadable(&error.to_string()))?;
    let percentage = match json.get("percentage").ok_or_else(missing)? {
        Value::Number(number) => number.as_f64().unwrap_or(0.0) as i64,
        Value::String(text) => text.trim().parse::<f64>().unwrap_or(0.0) as i64,
        Value::Bool(flag) => i64::from(*flag),
        Value::Null | Value::Array(_) | Value::Object(_) => 0,
    };
    if (0..=100).contains(&percentage) {
        Ok(percentage)
    } else {
        Err("Percentage must be between 0 and 100".to_owned())
    }
}

/// Closes each connection with this probability, and returns how many it has closed.
fn shed_connections(view: &ServerView, percentage: i64) -> usize {
    let chosen: Vec<_> = view.connections.all().into_iter().filter(|_| fastrand::i64(0..100) < percentage).collect();
    for connection in &chosen {
        connection.interrupt(|state| state.close_after_sending());
    }
    chosen.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_is_read_as_apache_reads_it() {
        let accepted = [("25", 25), ("0", 0), ("100", 100), ("12.9", 12), ("\"30\"", 30), ("\"x\"", 0), ("null", 0)];
        for (value, expected) in accepted {
            assert_eq!(parse_percentage(format!("{{\"percentage\": {value}}}").as_bytes()), Ok(expected), "{value}");
        }
        let refused = |body: &str| parse_percentage(body.as_bytes()).expect_err(body);
        for body in ["", "{}", "[25]", "{\"other\": 25}"] {
            assert_eq!(refused(body), "Missing required field: percentage");
        }
        for body in ["{\"percentage\": 101}", "{\"percentage\": -1}", "{\"percentage\": 1e300}"] {
            assert_eq!(refused(body), "Percentage must be between 0 and 100");
        }
        assert!(refused("{\"percentage\": }").starts_with("Invalid JSON or failed to read request body: "));
    }
}
