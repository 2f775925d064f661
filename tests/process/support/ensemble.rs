//! Several servers that know each other.

use std::ops::{Index, IndexMut};

use zkd_core::wire::ids::Sid;

use super::{Server, eventually};

/// Servers 1, 2, 3 … of one ensemble, each a process. `ensemble[Sid(2)]` is one of them.
pub(crate) struct Ensemble(Vec<Server>);

impl Ensemble {
    /// Writes the configurations, and starts nothing yet. `lines` are added to each zoo.cfg.
    pub(crate) fn new(size: u8, lines: &str) -> Self {
        let servers: Vec<_> = (0..size).map(|_| Server::new("")).collect();
        let members: String = (1..).zip(&servers).map(|(sid, server)| server.member_line(Sid(sid))).collect();
        for (sid, server) in (1..=size).zip(&servers) {
            server.configure(&format!("initLimit=10\nsyncLimit=5\n{members}{lines}"));
            std::fs::write(server.data_dir().join("myid"), sid.to_string()).expect("myid is written");
        }
        Self(servers)
    }

    /// Starts this many servers and waits until all of them serve.
    pub(crate) fn start(size: u8, lines: &str) -> Self {
        let mut ensemble = Self::new(size, lines);
        ensemble.0.iter_mut().for_each(Server::launch);
        ensemble.0.iter_mut().for_each(Server::wait_until_serving);
        ensemble
    }

    /// Waits until a server leads. Returns its id.
    pub(crate) fn leader(&self) -> Sid {
        eventually("a server leads", || self.sids().find(|sid| self[*sid].mode().as_deref() == Some("leader")))
    }

    pub(crate) fn sids(&self) -> impl Iterator<Item = Sid> + use<> {
        (1..=self.0.len() as i64).map(Sid)
    }
}

impl Index<Sid> for Ensemble {
    type Output = Server;

    fn index(&self, sid: Sid) -> &Server {
        &self.0[sid.0 as usize - 1]
    }
}

impl IndexMut<Sid> for Ensemble {
    fn index_mut(&mut self, sid: Sid) -> &mut Server {
        &mut self.0[sid.0 as usize - 1]
    }
}
