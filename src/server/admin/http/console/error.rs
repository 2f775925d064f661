//! Errors that the page shows, and the words for those of the ZooKeeper client.

use hyper::StatusCode;
use zkd_client::ClientError;
use zkd_core::wire::proto::ErrorCode;

use super::ApiError;

impl ApiError {
    /// Somebody else has changed the znode. The page recognises the status, and shows what the znode is now.
    pub(super) fn outdated() -> Self {
        Self::new(StatusCode::PRECONDITION_FAILED, "This znode has changed since it was loaded.")
    }

    pub(super) fn no_znode(path: &str) -> Self {
        Self::not_found(format!("{path} does not exist."))
    }

    pub(super) fn not_permitted(path: &str) -> Self {
        Self::forbidden(format!("An ACL does not permit this operation on {path}."))
    }

    pub(super) fn too_long(bytes_max: usize) -> Self {
        let text = format!("The data are too long: this server accepts at most {bytes_max} bytes (jute.maxbuffer).");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        let ClientError::Code { code, path } = &error else { return Self::invalid(error.to_string()) };
        let path = path.as_deref().unwrap_or("this znode");
        let conflict = |text: String| Self::new(StatusCode::CONFLICT, text);
        match *code {
            ErrorCode::NO_NODE => Self::no_znode(path),
            ErrorCode::NO_AUTH => Self::not_permitted(path),
            ErrorCode::BAD_VERSION => Self::outdated(),
            ErrorCode::NODE_EXISTS => conflict(format!("{path} already exists.")),
            ErrorCode::NOT_EMPTY => conflict(format!("{path} has children.")),
            ErrorCode::NO_CHILDREN_FOR_EPHEMERALS => conflict("An ephemeral znode cannot have children.".to_owned()),
            ErrorCode::QUOTA_EXCEEDED => {
                conflict(format!("A quota or the memory limit does not permit this for {path}."))
            }
            ErrorCode::BAD_ARGUMENTS => Self::invalid(format!(
                "The request for {path} is invalid, or exceeds a limit such as dataMaxBytes; the leader logs each limit that is reached."
            )),
            ErrorCode::INVALID_ACL => {
                Self::invalid("The ACL is invalid: an id is malformed, or a scheme is not enabled on this server.")
            }
            ErrorCode::AUTH_FAILED | ErrorCode::SESSION_CLOSED_REQUIRE_AUTH => {
                Self::forbidden("The server does not accept this login from clients.")
            }
            ErrorCode::CONNECTION_LOSS | ErrorCode::REQUEST_TIMEOUT | ErrorCode::SESSION_EXPIRED => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "This server has not responded to the console's request. If that was a change, it may or may not have been made.",
            ),
            _ => Self::invalid(format!("The server has refused the request: {error}.")),
        }
    }
}
