//! The steps that damage a server's files or its tree, and the scrub that finds damage.

use zkd_core::database::storage::Dir;
use zkd_core::replication::peer::Input;
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::OpCode;
use zkd_core::wire::txn::{LogEntry, SetDataTxn, Txn, TxnHeader};

use super::support::executor::{OutputExecutor, Scrubbed};
use super::world::{Node, World};

impl World {
    /// Flips a bit in byte `at` of a file. A negative number counts from the end.
    pub(crate) fn flip(&mut self, node: Node, file: &str, at: &str) -> Result<(), String> {
        let (disk, dir) = (self.disk(node), if file.starts_with("log") { Dir::Logs } else { Dir::Snapshots });
        let at: isize = at.parse().map_err(|_| "in which byte?")?;
        let at = if at < 0 { disk.flushed_length(dir, file) - at.unsigned_abs() } else { at.unsigned_abs() };
        disk.flip(dir, file, at, 2);
        Ok(())
    }

    /// Completes the flush that is under way, writes the txns that wait, and cuts the power.
    pub(crate) fn crash_with_hole(&mut self, node: Node) -> Result<(), String> {
        let disk = self.disk(node);
        let log = &mut self.process(node).storage.log;
        log.flushed(&disk).and_then(|_| log.start(&disk)).map_err(|error| error.to_string())?;
        let file = log.current().ok_or("it writes no log")?;
        self.end(node);
        disk.lose_first_unflushed_sector(Dir::Logs, &file);
        Ok(())
    }

    /// Changes a znode without a txn.
    pub(crate) fn alter(&mut self, node: Node, path: &str) {
        let mut database = self.process(node).storage.database.write();
        let zxid = database.last_zxid();
        let header = TxnHeader { session: SessionId::NONE, cxid: 0, zxid, time_ms: 0, op: OpCode::SET_DATA };
        let txn = Txn::SetData(SetDataTxn { path: path.into(), data: Some(b"wrong"), version: 1 });
        database.apply(&LogEntry { header, txn, digest: None }, &mut Vec::new());
    }

    pub(crate) fn scrub(&mut self, node: Node) -> Result<(), String> {
        let expected = self.process(node).peer.expected_files().ok_or("it does not serve")?;
        let scrubbed = Scrubbed::of(&self.process(node).storage.files, &expected);
        self.print(format!("{node} scrubs: {scrubbed:?}"));
        if let Some(output) = scrubbed.mend(&mut self.process(node).peer) {
            self.carry_out(node, output);
        }
        self.handle(node, Input::Tick);
        Ok(())
    }
}
