//! The operations of a [`Client`]. Paths are below its chroot, and errors name them as the caller wrote them.

use std::borrow::Cow;

use tokio::sync::oneshot;
use tokio::time::Instant;
use zkd_core::wire::jute::{JuteWrite, buffer, int, text, vector};
use zkd_core::wire::path::{CONFIG, STORED_OWNER};
use zkd_core::wire::proto::{
    Acl, AclBytes, AddWatchMode, ClientInfo, ErrorCode, MultiHeader, OPEN_ACL, OpCode, Perms, Stat, WatcherType,
};

use super::Client;
use super::connection::put_request;
use super::error::ClientError;
use super::multi::{Op, OpPaths, decode_results};
use super::path::validate;
use super::pending::Pending;
use super::session::{REQUEST_BYTES_MAX, Reply, UnsentRequest, WatchChange};
use super::watches::ClientWatchKind;

/// Most reads fit, so their frames need not grow.
const USUAL_FRAME_BYTES: usize = 160;
/// The only entry of [`OPEN_ACL`].
const OPEN_ENTRY: Acl<'static> =
    Acl { perms: Perms::ALL, scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) };

/// What kind of znode a create makes, as Apache's `CreateMode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateMode {
    /// It stays until it is deleted.
    Persistent,
    /// The same, with a sequence number appended to its name.
    PersistentSequential,
    /// It is deleted when the session ends.
    Ephemeral,
    /// The same, with a sequence number appended to its name.
    EphemeralSequential,
    /// The server deletes it some time after its last child.
    Container,
    /// The server deletes it if it has no children and has not been modified for this number of milliseconds.
    PersistentWithTtl(i64),
    /// The same, with a sequence number appended to its name.
    PersistentSequentialWithTtl(i64),
}

impl CreateMode {
    const fn flags(self) -> i32 {
        match self {
            Self::Persistent => 0,
            Self::Ephemeral => 1,
            Self::PersistentSequential => 2,
            Self::EphemeralSequential => 3,
            Self::Container => 4,
            Self::PersistentWithTtl(_) => 5,
            Self::PersistentSequentialWithTtl(_) => 6,
        }
    }

    const fn is_sequential(self) -> bool {
        matches!(self, Self::PersistentSequential | Self::EphemeralSequential | Self::PersistentSequentialWithTtl(_))
    }

    pub(super) const fn op(self) -> OpCode {
        match self {
            Self::Container => OpCode::CREATE_CONTAINER,
            Self::PersistentWithTtl(_) | Self::PersistentSequentialWithTtl(_) => OpCode::CREATE_TTL,
            _ => OpCode::CREATE,
        }
    }

    /// Validates a path to which this mode may append a sequence number.
    pub(super) fn validate(self, path: &str) -> Result<(), ClientError> {
        // `/a/` is not a valid path, but `/a/0000000001` is.
        Ok(if self.is_sequential() { validate(&format!("{path}1")) } else { validate(path) }?)
    }

    /// Appends the record of a create, except for its path.
    pub(super) fn put_record(self, out: &mut Vec<u8>, data: Option<&[u8]>, acl: AclBytes<'_>) {
        out.buffer(data);
        out.extend_from_slice(acl.as_bytes());
        out.int(self.flags());
        if let Self::PersistentWithTtl(ms) | Self::PersistentSequentialWithTtl(ms) = self {
            out.long(ms);
        }
    }
}

/// Whether a read leaves a watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Watch {
    /// It does not.
    No,
    /// The next change of what was read triggers one event.
    OneShot,
}

/// The data of a znode, which may be null, and its Stat.
type DataAndStat = (Option<Vec<u8>>, Stat);

impl Client {
    /// Creates a znode with the open ACL. The result is its path, including the sequence number in a sequential mode.
    pub fn create(&self, path: &str, data: Option<&[u8]>, mode: CreateMode) -> Pending<String> {
        self.create_encoded(path, data, OPEN_ACL, mode)
    }

    /// Creates a znode with the given ACL.
    pub fn create_with_acl(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl<'_>],
        mode: CreateMode,
    ) -> Pending<String> {
        // If both are invalid, the error of the path is reported, as in Apache's client.
        match mode.validate(path).and_then(|()| encode_acl(acl)) {
            Ok(acl) => self.create_encoded(path, data, AclBytes::from_valid_bytes(&acl), mode),
            Err(error) => Pending::refused(error),
        }
    }

    fn create_encoded(&self, path: &str, data: Option<&[u8]>, acl: AclBytes<'_>, mode: CreateMode) -> Pending<String> {
        if let Err(error) = mode.validate(path) {
            return Pending::refused(error);
        }
        let chroot = self.options.connect_string.chroot.clone();
        let response = self.send(mode.op(), WatchChange::None, |out| {
            out.ustring(&self.server_path(path));
            mode.put_record(out, data, acl);
        });
        Pending::new(response, Some(path), move |record| Ok(chroot.client_path(&text(record)?.1).to_owned()))
    }

    /// Deletes a znode without children. `version` is the expected version of its data, -1 for any.
    pub fn delete(&self, path: &str, version: i32) -> Pending<()> {
        // The root is sent unchanged, even under a chroot: no server deletes it.
        let server_path = if path == "/" { Cow::Borrowed(path) } else { self.server_path(path) };
        if let Err(error) = validate(path) {
            return Pending::refused(error.into());
        }
        let response = self.send(OpCode::DELETE, WatchChange::None, |out| {
            out.ustring(&server_path);
            out.int(version);
        });
        Pending::new(response, Some(path), |_| Ok(()))
    }

    /// The Stat of a znode, `None` if it does not exist. A watch is left in both cases.
    pub fn exists(&self, path: &str, watch: Watch) -> Pending<Option<Stat>> {
        let stat = |record: &[u8]| Ok(Some(Stat::decode(record)?.1));
        self.read(OpCode::EXISTS, path, watch, ClientWatchKind::Exists, stat).or_if_missing(None)
    }

    /// The data of a znode, and its Stat.
    pub fn get_data(&self, path: &str, watch: Watch) -> Pending<DataAndStat> {
        self.read(OpCode::GET_DATA, path, watch, ClientWatchKind::Data, data_and_stat)
    }

    /// The configuration of the ensemble. It is the same below every chroot.
    pub fn get_config(&self, watch: Watch) -> Pending<DataAndStat> {
        let response = self.send(OpCode::GET_DATA, leave_watch(watch, ClientWatchKind::Data, CONFIG), |out| {
            out.ustring(CONFIG);
            out.boolean(watch == Watch::OneShot);
        });
        Pending::new(response, Some(CONFIG), data_and_stat)
    }

    /// Replaces the data of a znode. `version` is the expected version of the old data, -1 for any.
    pub fn set_data(&self, path: &str, data: Option<&[u8]>, version: i32) -> Pending<Stat> {
        let body = |out: &mut Vec<u8>| {
            out.buffer(data);
            out.int(version);
        };
        self.ask(OpCode::SET_DATA, WatchChange::None, path, body, |record| Ok(Stat::decode(record)?.1))
    }

    /// The names of a znode's children, sorted, and its Stat.
    pub fn get_children(&self, path: &str, watch: Watch) -> Pending<(Vec<String>, Stat)> {
        self.read(OpCode::GET_CHILDREN2, path, watch, ClientWatchKind::Children, |record| {
            let (rest, names) = vector(text)(record)?;
            let mut names = owned(names);
            names.sort_unstable();
            Ok((names, Stat::decode(rest)?.1))
        })
    }

    /// The ACL of a znode, and its Stat.
    pub fn get_acl(&self, path: &str) -> Pending<(Vec<Acl<'static>>, Stat)> {
        self.ask(OpCode::GET_ACL, WatchChange::None, path, |_| (), decode_acl_and_stat)
    }

    /// As [`Client::get_acl`], for a path of the server.
    pub fn get_acl_outside_chroot(&self, path: &str) -> Pending<(Vec<Acl<'static>>, Stat)> {
        let response = self.send(OpCode::GET_ACL, WatchChange::None, |out| out.ustring(path));
        Pending::new(response, Some(path), decode_acl_and_stat)
    }

    /// As [`Client::get_acl`], but the Stat has the owner as the server stores it. Only zkd knows this: see [`STORED_OWNER`].
    pub fn get_acl_and_stored_owner(&self, path: &str) -> Pending<(Vec<Acl<'static>>, Stat)> {
        if let Err(error) = validate(path) {
            return Pending::refused(error.into());
        }
        let asked = [STORED_OWNER, self.server_path(path).trim_end_matches('/')].concat();
        let response = self.send(OpCode::GET_ACL, WatchChange::None, |out| out.ustring(&asked));
        Pending::new(response, Some(path), decode_acl_and_stat)
    }

    /// Replaces the ACL of a znode. `version` is the expected version of the old ACL, -1 for any.
    pub fn set_acl(&self, path: &str, acl: &[Acl<'_>], version: i32) -> Pending<Stat> {
        let acl = match validate(path).map_err(ClientError::from).and_then(|()| encode_acl(acl)) {
            Ok(acl) => acl,
            Err(error) => return Pending::refused(error),
        };
        let body = |out: &mut Vec<u8>| {
            out.extend_from_slice(&acl);
            out.int(version);
        };
        self.ask(OpCode::SET_ACL, WatchChange::None, path, body, |record| Ok(Stat::decode(record)?.1))
    }

    /// Waits until the server has applied everything that the leader had committed at the time of the request.
    pub fn sync(&self, path: &str) -> Pending<()> {
        self.ask(OpCode::SYNC, WatchChange::None, path, |_| (), |_| Ok(()))
    }

    /// Applies all operations atomically. The error is that of the first operation that fails.
    pub fn multi(&self, ops: &[Op<'_>]) -> Pending<()> {
        if let Some(error) = ops.iter().find_map(|op| op.validate().err()) {
            return Pending::refused(error);
        }
        let response = self.send(OpCode::MULTI, WatchChange::None, |out| {
            for op in ops {
                MultiHeader { op: op.code(), done: false, error: -1 }.encode(out);
                out.ustring(&op.with_prefix(&self.server_path(op.path())));
                op.put_record(out);
            }
            MultiHeader::END.encode(out);
        });
        let paths = OpPaths::of(ops);
        Pending::new(response, None, move |record| decode_results(record, &paths))
    }

    /// How many znodes are below a path.
    pub fn count_descendants(&self, path: &str) -> Pending<i32> {
        self.ask(OpCode::GET_ALL_CHILDREN_NUMBER, WatchChange::None, path, |_| (), |record| Ok(int(record)?.1))
    }

    /// This session's ephemeral znodes whose paths begin with `prefix`. Both are paths of the server, since it does not know
    /// the chroot.
    pub fn get_ephemerals(&self, prefix: &str) -> Pending<Vec<String>> {
        if let Err(error) = validate(prefix) {
            return Pending::refused(error.into());
        }
        let response = self.send(OpCode::GET_EPHEMERALS, WatchChange::None, |out| out.ustring(prefix));
        Pending::new(response, None, |record| Ok(owned(vector(text)(record)?.1)))
    }

    /// Watches a znode, or all below it as well, until the watch is removed.
    pub fn add_watch(&self, path: &str, mode: AddWatchMode) -> Pending<()> {
        let (kind, number) = match mode {
            AddWatchMode::Persistent => (ClientWatchKind::Persistent, 0),
            AddWatchMode::PersistentRecursive => (ClientWatchKind::PersistentRecursive, 1),
        };
        let change = WatchChange::Add { kind, path: path.to_owned() };
        self.ask(OpCode::ADD_WATCH, change, path, |out| out.int(number), |_| Ok(()))
    }

    /// Removes watches from a path. With `local` the client forgets them even if the server cannot be asked.
    pub fn remove_watches(&self, path: &str, which: WatcherType, local: bool) -> Pending<()> {
        let number = match which {
            WatcherType::Children => 1,
            WatcherType::Data => 2,
            WatcherType::Any => 3,
            WatcherType::Persistent => 4,
            WatcherType::PersistentRecursive => 5,
        };
        let change = WatchChange::Remove { which, local, path: path.to_owned() };
        self.ask(OpCode::REMOVE_WATCHES, change, path, |out| out.int(number), |_| Ok(()))
    }

    /// The identities of this session.
    pub fn who_am_i(&self) -> Pending<Vec<ClientInfo<'static>>> {
        let response = self.send(OpCode::WHO_AM_I, WatchChange::None, |_| ());
        Pending::new(response, None, |record| {
            let infos = vector(ClientInfo::decode)(record)?.1.unwrap_or_default().into_iter();
            let own = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
            Ok(infos.map(|info| ClientInfo { scheme: own(info.scheme), user: own(info.user) }).collect())
        })
    }

    /// Changes the ensemble: adds and removes servers, or replaces the list of `members`. `version` is that of the configuration
    /// which is to be changed, -1 for any. The result is the new configuration.
    pub fn reconfigure(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        version: i64,
    ) -> Pending<DataAndStat> {
        let response = self.send(OpCode::RECONFIG, WatchChange::None, |out| {
            out.ustring_or_null(joining);
            out.ustring_or_null(leaving);
            out.ustring_or_null(members);
            out.long(version);
        });
        Pending::new(response, Some(""), data_and_stat)
    }

    /// A read of one path that may leave a watch.
    fn read<T>(
        &self,
        op: OpCode,
        path: &str,
        watch: Watch,
        kind: ClientWatchKind,
        decode: impl FnOnce(&[u8]) -> Result<T, ClientError> + Send + 'static,
    ) -> Pending<T> {
        let body = |out: &mut Vec<u8>| out.boolean(watch == Watch::OneShot);
        self.ask(op, leave_watch(watch, kind, path), path, body, decode)
    }

    /// A request about one path; `body` appends what follows it in the record.
    fn ask<T>(
        &self,
        op: OpCode,
        watch_change: WatchChange,
        path: &str,
        body: impl FnOnce(&mut Vec<u8>),
        decode: impl FnOnce(&[u8]) -> Result<T, ClientError> + Send + 'static,
    ) -> Pending<T> {
        if let Err(error) = validate(path) {
            return Pending::refused(error.into());
        }
        let response = self.send(op, watch_change, |out| {
            out.ustring(&self.server_path(path));
            body(out);
        });
        Pending::new(response, Some(path), decode)
    }

    /// Sends or collects a request. Blocks while the queue of the session's thread is full.
    fn send(&self, op: OpCode, watch_change: WatchChange, body: impl FnOnce(&mut Vec<u8>)) -> oneshot::Receiver<Reply> {
        let (response, receiver) = oneshot::channel();
        let mut frame = Vec::with_capacity(USUAL_FRAME_BYTES);
        put_request(&mut frame, 0, op, body);
        if frame.len() > REQUEST_BYTES_MAX {
            self.refuse(response);
            return receiver;
        }
        let deadline = self.options.request_timeout.map(|time| Instant::now() + time);
        let request = UnsentRequest { frame, watch_change, deadline, response };
        match &self.collected {
            Some(requests) => requests.lock().push(request),
            None => self.hand_over(vec![request]),
        }
        receiver
    }

    /// Converts a path below the chroot to the server's path.
    #[must_use]
    pub fn server_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        self.options.connect_string.chroot.server_path(path)
    }
}

fn leave_watch(watch: Watch, kind: ClientWatchKind, path: &str) -> WatchChange {
    match watch {
        Watch::No => WatchChange::None,
        Watch::OneShot => WatchChange::Add { kind, path: path.to_owned() },
    }
}

fn data_and_stat(record: &[u8]) -> Result<DataAndStat, ClientError> {
    let (rest, data) = buffer(record)?;
    Ok((data.map(<[u8]>::to_vec), Stat::decode(rest)?.1))
}

fn owned(texts: Option<Vec<Cow<'_, str>>>) -> Vec<String> {
    texts.unwrap_or_default().into_iter().map(Cow::into_owned).collect()
}

/// No server accepts an empty ACL, so it is not sent.
fn encode_acl(acl: &[Acl<'_>]) -> Result<Vec<u8>, ClientError> {
    if acl.is_empty() {
        return Err(ClientError::Code { code: ErrorCode::INVALID_ACL, path: None });
    }
    Ok(AclBytes::encode_list(acl))
}

fn decode_acl_and_stat(record: &[u8]) -> Result<(Vec<Acl<'static>>, Stat), ClientError> {
    // Most znodes have this ACL, whose texts need no copy.
    if let Some(rest) = record.strip_prefix(OPEN_ACL.as_bytes()) {
        return Ok((vec![OPEN_ENTRY], Stat::decode(rest)?.1));
    }
    let (rest, acl) = AclBytes::decode(record)?;
    let own = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
    let entries = acl.entries().into_iter();
    let entries = entries.map(|entry| Acl { perms: entry.perms, scheme: entry.scheme.map(own), id: entry.id.map(own) });
    Ok((entries.collect(), Stat::decode(rest)?.1))
}
