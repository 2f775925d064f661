//! The state of a whole ensemble, for `zkd status` and the web console. Every member is asked, and a verdict sums up the
//! responses in one sentence.

mod ask;
mod collect;
mod endpoint;
mod verdict;

use serde::{Deserialize, Serialize};

pub use ask::{NoResponse, ask, four_letter_word};
pub use collect::{Configured, collect};
pub use endpoint::Endpoint;
pub use verdict::{Level, Verdict};

/// The state of an ensemble or of a standalone server.
#[derive(Clone, Debug, Serialize)]
pub struct Overview {
    /// The state of the ensemble in one sentence.
    pub verdict: Verdict,
    /// The members, sorted by id, then servers that belong to no ensemble.
    pub members: Vec<Member>,
}

impl Overview {
    /// The overview of a single server that cannot ask the others.
    #[must_use]
    pub fn of_one(address: String, info: MemberInfo) -> Self {
        let member = Member { id: info.id, address, voter: true, error: None, behind: Some(0), info: Some(info) };
        let members = vec![member];
        Self { verdict: verdict::judge(&members), members }
    }
}

/// One member: its own response, or what other members know of it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Member {
    /// Its `myid`, if that is known.
    pub id: Option<u8>,
    /// Where clients connect, or its host if no member knows more.
    pub address: String,
    /// Whether it votes.
    pub voter: bool,
    /// The reason why it has not answered.
    pub error: Option<String>,
    /// The number of transactions that it lacks, compared with the most up-to-date member.
    pub behind: Option<u64>,
    /// Its own response.
    #[serde(flatten)]
    pub info: Option<MemberInfo>,
}

/// The response to the four-letter word `info`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberInfo {
    /// `myid`; `None` for a standalone server.
    #[serde(skip_serializing)]
    pub id: Option<u8>,
    /// As in `srvr`: leader, follower, observer, standalone, read-only, or looking.
    pub role: String,
    /// Whether it serves clients.
    pub serves: bool,
    /// The last transaction that it has applied, in hexadecimal as in logs.
    pub zxid: String,
    /// The leader that it follows, or itself.
    pub leader: Option<u8>,
    /// Client connections.
    pub clients: u64,
    /// Mean latency of requests, ms. zkd reports the last minute, Apache the time since its start.
    pub latency_ms: f64,
    /// Mean time of a log flush in the last minute, ms.
    pub flush_ms: Option<f64>,
    /// Requests that wait for a response.
    pub outstanding: i64,
    /// Free space of the disk with the transaction log.
    pub disk_free_bytes: Option<u64>,
    /// Size of that disk.
    pub disk_total_bytes: Option<u64>,
    /// Whether writes are blocked because the disk is full.
    pub disk_full: bool,
    /// How long the process has run.
    pub uptime_seconds: u64,
    /// The software and its version.
    pub version: String,
    /// The reason, if the server hangs and should be restarted.
    pub hangs: Option<String>,
    /// What needs an operator's attention. Each text continues the server's name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The members that this server knows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<KnownMember>,
    /// On a leader: the ids of the voters that follow it, and its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quorum: Vec<u8>,
    /// On a leader: whether writes continue after the failure of any one of these.
    pub survives_failure: bool,
}

/// What one member knows of another.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KnownMember {
    /// Its `myid`.
    pub id: u8,
    /// Its first host.
    pub host: String,
    /// Where clients connect, if its `server.N` entry or the configuration gives the address.
    pub client_address: Option<String>,
    /// Whether it votes.
    pub voter: bool,
}

impl KnownMember {
    /// Whether clients connect to it there.
    fn is_at(&self, endpoint: &Endpoint) -> bool {
        self.client_address.as_deref() == Some(&*endpoint.to_string())
    }
}

impl MemberInfo {
    /// The last zxid as a number.
    #[must_use]
    pub fn zxid(&self) -> u64 {
        u64::from_str_radix(self.zxid.trim_start_matches("0x"), 16).unwrap_or_default()
    }
}
