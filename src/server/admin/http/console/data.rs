//! Reads and changes znodes for the console, as a client of this server.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::super::super::view::ServerView;
use super::logins::ConsoleLogin;
use crate::client::overview::Endpoint;
use crate::client::{Client, ClientError, ConnectString, CreateMode, Options, Watch};
use crate::database::tree::{TtlEncoding, ZnodeOwner};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::{Acl, ErrorCode, Perms, Stat};

/// The maximum number of children in one response.
const CHILDREN_MAX: usize = 1000;
const TIMEOUT: Duration = Duration::from_secs(10);

/// An error that the page shows.
#[derive(Debug)]
pub(super) struct ConsoleError {
    pub(super) status: StatusCode,
    pub(super) text: String,
}

impl ConsoleError {
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }
}

pub(super) type ConsoleResult = Result<Value, ConsoleError>;

impl From<ClientError> for ConsoleError {
    fn from(error: ClientError) -> Self {
        let ClientError::Code { code, path } = &error else {
            return Self::new(StatusCode::BAD_REQUEST, error.to_string());
        };
        let path = path.as_deref().unwrap_or("this znode");
        match *code {
            ErrorCode::NO_NODE => Self::new(StatusCode::NOT_FOUND, format!("{path} does not exist.")),
            ErrorCode::NO_AUTH => {
                Self::new(StatusCode::FORBIDDEN, format!("The ACL of {path} does not permit this operation."))
            }
            ErrorCode::BAD_VERSION => {
                Self::new(StatusCode::CONFLICT, "This znode has changed since it was loaded. Reload the page.")
            }
            ErrorCode::NODE_EXISTS => Self::new(StatusCode::CONFLICT, format!("{path} already exists.")),
            ErrorCode::NOT_EMPTY => Self::new(StatusCode::CONFLICT, format!("{path} has children. Delete them first.")),
            ErrorCode::AUTH_FAILED => Self::new(StatusCode::FORBIDDEN, "The server rejected this name or password."),
            ErrorCode::CONNECTION_LOSS | ErrorCode::REQUEST_TIMEOUT | ErrorCode::SESSION_EXPIRED => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "This server is not serving clients at the moment.")
            }
            _ => Self::new(StatusCode::BAD_REQUEST, error.to_string()),
        }
    }
}

/// The port for clients without TLS.
pub(super) fn own_port(view: &ServerView) -> Option<Endpoint> {
    let port = u16::try_from(view.client_port.load(Relaxed)).ok().filter(|port| *port > 0)?;
    Some(Endpoint::on_this_machine(view.info.client_address.as_ref().map(|address| &*address.host), port))
}

/// Opens a client session with this login.
pub(super) async fn open(view: &ServerView, name: String, password: String) -> Result<(String, Client), ConsoleError> {
    let Some(own) = own_port(view) else {
        let text = "The console reads data as a client, and this server has no clientPort without TLS.";
        return Err(ConsoleError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    };
    if name.is_empty() || name.contains(':') {
        return Err(ConsoleError::new(StatusCode::BAD_REQUEST, "The name must not be empty or contain a colon."));
    }
    blocking(move || {
        let server: ConnectString = own
            .to_string()
            .parse()
            .map_err(|error| ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}")))?;
        let options = Options { session_timeout: TIMEOUT, request_timeout: Some(TIMEOUT), ..Options::new(server) };
        let client = Client::start(options, |_| {})
            .map_err(|error| ConsoleError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
        client.authenticate("digest", Some(format!("{name}:{password}").as_bytes()));
        // Wait for a response: a server that refuses the login closes the connection.
        client.exists("/", Watch::No).wait()?;
        Ok((name, client))
    })
    .await
}

/// `children` and `znode`.
pub(super) async fn read(view: &ServerView, login: &Arc<ConsoleLogin>, what: &str, query: &str) -> ConsoleResult {
    let parameter = |wanted: &str| {
        form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted).map(|(_, value)| value.into_owned())
    };
    let path = parameter("path").unwrap_or_else(|| "/".to_owned());
    let login = Arc::clone(login);
    if what == "children" {
        let after = parameter("after").unwrap_or_default();
        let limit =
            parameter("limit").and_then(|limit| limit.parse().ok()).unwrap_or(CHILDREN_MAX).clamp(1, CHILDREN_MAX);
        return blocking(move || children(&login.client, &path, &after, limit)).await;
    }
    let (encoding, watches) = {
        let database = view.database.read();
        (database.tree().options().ttl_encoding, database.with_watches(|watches| watches.count_at(&path)))
    };
    blocking(move || znode(&login.client, &path, encoding, watches)).await
}

fn children(client: &Client, path: &str, after: &str, limit: usize) -> ConsoleResult {
    let (names, _) = client.get_children(path, Watch::No).wait()?;
    let rest = &names[names.partition_point(|name| &**name <= after)..];
    let shown = &rest[..limit.min(rest.len())];
    let parent = if path == "/" { "" } else { path };
    let asked: Vec<_> = shown.iter().map(|name| client.exists(&format!("{parent}/{name}"), Watch::No)).collect();
    let mut children = Vec::with_capacity(shown.len());
    for (name, stat) in shown.iter().zip(asked) {
        // Another client may have deleted it in the meantime.
        if let Some(stat) = stat.wait()? {
            children.push(json!({ "name": name, "children": stat.num_children }));
        }
    }
    let last = shown.last();
    Ok(json!({ "children": children, "last": last, "left": rest.len() - shown.len() }))
}

fn znode(client: &Client, path: &str, encoding: TtlEncoding, watches: usize) -> ConsoleResult {
    let (data, acl) = (client.get_data(path, Watch::No), client.get_acl(path));
    let (data, stat) = data.wait()?;
    // A user may have the permission to read a znode, but not its ACL.
    let acl = acl.wait().map(|(acl, _)| acl.iter().map(entry).collect::<Vec<_>>()).ok();
    Ok(json!({
        "path": path,
        "data": BASE64.encode(data.unwrap_or_default()),
        "stat": stat_fields(&stat),
        "owner": owner(ZnodeOwner::from_stored(stat.ephemeral_owner, encoding)),
        "acl": acl,
        "watches": watches,
    }))
}

fn stat_fields(stat: &Stat) -> Value {
    let zxid = |zxid| Zxid(zxid).to_string();
    json!({
        "czxid": zxid(stat.czxid), "mzxid": zxid(stat.mzxid), "pzxid": zxid(stat.pzxid), "ctime": stat.ctime, "mtime": stat.mtime,
        "version": stat.version, "aversion": stat.aversion, "children": stat.num_children,
    })
}

fn owner(owner: ZnodeOwner) -> Value {
    match owner {
        ZnodeOwner::Nobody => json!({ "kind": "persistent" }),
        ZnodeOwner::Session(SessionId(session)) => json!({ "kind": "ephemeral", "session": format!("{session:#x}") }),
        ZnodeOwner::Container => json!({ "kind": "container" }),
        ZnodeOwner::Ttl(ttl_ms) => json!({ "kind": "ttl", "ttl_ms": ttl_ms }),
    }
}

fn entry(acl: &Acl<'_>) -> Value {
    let letters =
        [(Perms::READ, 'r'), (Perms::WRITE, 'w'), (Perms::CREATE, 'c'), (Perms::DELETE, 'd'), (Perms::ADMIN, 'a')];
    let perms: String =
        letters.iter().filter(|(perm, _)| acl.perms.0 & perm.0 != 0).map(|(_, letter)| letter).collect();
    // The id of a digest entry ends with the hash of a password. The page does not show it.
    let id = acl.id.as_deref().unwrap_or_default();
    let id = if acl.scheme.as_deref() == Some("digest") { id.split(':').next().unwrap_or_default() } else { id };
    json!({ "scheme": acl.scheme, "id": id, "perms": perms })
}

/// A change that the page asks for.
#[derive(Deserialize)]
pub(super) struct ConsoleEdit {
    pub(super) path: String,
    #[serde(default)]
    data: String,
    #[serde(default = "any_version")]
    version: i32,
}

const fn any_version() -> i32 {
    -1
}

/// `create`, `set` and `delete`.
pub(super) async fn change(login: &Arc<ConsoleLogin>, what: &str, change: ConsoleEdit) -> ConsoleResult {
    let ConsoleEdit { path, data, version } = change;
    let data = BASE64.decode(data).map_err(|error| ConsoleError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    let (login, what) = (Arc::clone(login), what.to_owned());
    blocking(move || {
        match &*what {
            "create" => drop(login.client.create(&path, Some(&data), CreateMode::Persistent).wait()?),
            "set" => drop(login.client.set_data(&path, Some(&data), version).wait()?),
            _ => login.client.delete(&path, version).wait()?,
        }
        Ok(json!({}))
    })
    .await
}

/// Runs client calls, which block, on a dedicated thread.
async fn blocking<T: Send + 'static>(
    act: impl FnOnce() -> Result<T, ConsoleError> + Send + 'static,
) -> Result<T, ConsoleError> {
    let done = tokio::task::spawn_blocking(act).await;
    done.unwrap_or_else(|error| Err(ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())))
}
