//! Errors of commands, with their messages and exit codes (ops-surface.md 4).

use std::fmt;

use zkd_client::ClientError;
use zkd_core::wire::proto::ErrorCode;

use crate::apache::commons_cli::OptionError;

/// Why a command has failed.
#[derive(Debug)]
pub(super) enum CommandError {
    /// A ZooKeeper error code from the server or the client, and the path as the user wrote it.
    Code(ErrorCode, Option<String>),
    /// Any other error, with its whole message.
    Text(String),
    /// The shell has no command of this name.
    UnknownCommand(String),
    /// The shell's own options are invalid, or the file of `-client-configuration` cannot be used.
    Configuration(String),
    /// The command has already printed what has failed, to standard output as in Apache's shell.
    Reported,
}

impl CommandError {
    pub(super) fn text(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }

    pub(super) fn is(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Code(error, _) if *error == code)
    }

    /// The exit code of the shell if this was its last command.
    pub(super) const fn exit_code(&self) -> u8 {
        match self {
            Self::UnknownCommand(_) => 127,
            Self::Configuration(_) => 2,
            Self::Code(..) | Self::Text(_) | Self::Reported => 1,
        }
    }
}

impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Code { code, path } => Self::Code(code, path),
            ClientError::InvalidPath(_) | ClientError::MalformedResponse(_) => Self::Text(error.to_string()),
        }
    }
}

/// Apache's shell prints the exception's class name, and programs look for it.
impl From<OptionError> for CommandError {
    fn from(OptionError { class, message }: OptionError) -> Self {
        Self::Text(format!("org.apache.commons.cli.{class}: {message}"))
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code, path) => {
                let Some(text) = text_before_path(*code) else { return f.write_str(&message(*code, path.as_deref())) };
                write!(f, "{text}{}", path.as_deref().unwrap_or("null"))
            }
            Self::Text(text) | Self::Configuration(text) => f.write_str(text),
            Self::UnknownCommand(name) => write!(f, "Command not found: Command not found {name}"),
            Self::Reported => Ok(()),
        }
    }
}

/// The text that precedes the path, for errors that have their own message in Apache's shell.
const fn text_before_path(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::NO_NODE => "Node does not exist: ",
        ErrorCode::NO_CHILDREN_FOR_EPHEMERALS => "Ephemerals cannot have children: ",
        ErrorCode::NODE_EXISTS => "Node already exists: ",
        ErrorCode::NOT_EMPTY => "Node not empty: ",
        ErrorCode::NOT_READ_ONLY => "Not a read-only call: ",
        ErrorCode::INVALID_ACL => "Acl is not valid : ",
        ErrorCode::NO_AUTH => "Insufficient permission : ",
        ErrorCode::BAD_ARGUMENTS => "Arguments are not valid : ",
        ErrorCode::BAD_VERSION => "version No is not valid : ",
        ErrorCode::QUOTA_EXCEEDED => "Quota has exceeded : ",
        _ => return None,
    })
}

/// The message of all other errors, which is that of Apache's client.
pub(super) fn message(code: ErrorCode, path: Option<&str>) -> String {
    let name = match code {
        ErrorCode::RECONFIG_IN_PROGRESS => {
            return "Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)".to_owned();
        }
        ErrorCode::NEW_CONFIG_NO_QUORUM => {
            return "No quorum of new config is connected and up-to-date with the leader of last commmitted config - \
                    try invoking reconfiguration after new servers are connected and synced"
                .to_owned();
        }
        ErrorCode::NOT_EMPTY => "Directory not empty",
        ErrorCode::SESSION_EXPIRED => "Session expired",
        ErrorCode::SESSION_MOVED => "Session moved",
        ErrorCode::NOT_READ_ONLY => "Not a read-only call",
        ErrorCode::EPHEMERAL_ON_LOCAL_SESSION => "Ephemeral node on local session",
        ErrorCode::NO_WATCHER => "No such watcher",
        ErrorCode::RECONFIG_DISABLED => "Reconfig is disabled",
        ErrorCode::SESSION_CLOSED_REQUIRE_AUTH => "Session closed because client failed to authenticate",
        ErrorCode::QUOTA_EXCEEDED => "Quota has exceeded",
        ErrorCode::THROTTLED_OP => "Op throttled due to high load",
        other => match other.name() {
            Some(name) => name,
            None => return format!("KeeperErrorCode = Unknown error {}", other.0),
        },
    };
    match path {
        None | Some("") => format!("KeeperErrorCode = {name}"),
        Some(path) => format!("KeeperErrorCode = {name} for {path}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_messages_of_apaches_shell() {
        let text = |code, path: Option<&str>| CommandError::Code(code, path.map(str::to_owned)).to_string();
        assert_eq!(text(ErrorCode::NO_NODE, Some("/a")), "Node does not exist: /a");
        assert_eq!(text(ErrorCode::INVALID_ACL, None), "Acl is not valid : null");
        assert_eq!(text(ErrorCode::NO_AUTH, Some("")), "Insufficient permission : ");
        assert_eq!(text(ErrorCode::NO_WATCHER, Some("/a")), "KeeperErrorCode = No such watcher for /a");
        assert_eq!(text(ErrorCode::RECONFIG_DISABLED, Some("")), "KeeperErrorCode = Reconfig is disabled");
        assert_eq!(text(ErrorCode::CONNECTION_LOSS, Some("/")), "KeeperErrorCode = ConnectionLoss for /");
        assert_eq!(CommandError::UnknownCommand("x".to_owned()).exit_code(), 127);
        let option = OptionError { class: "ParseException", message: "x".to_owned() };
        assert_eq!(CommandError::from(option).to_string(), "org.apache.commons.cli.ParseException: x");
    }
}
