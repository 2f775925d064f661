//! Identifiers used in the protocols. Each kind has its own type, so that a session id cannot be used as a zxid.

use std::fmt;
use std::str::FromStr;

/// The high half of a [`Zxid`]. Each leader begins a new epoch.
pub type Epoch = i32;

/// A restored history begins at a multiple of this number of epochs, and skips at least that many. So members that are restored
/// one by one get the same zxid, even if the epochs that they have seen differ slightly. An ensemble can be restored 16,000
/// times.
pub const RESTORE_EPOCH_STEP: Epoch = 1 << 16;

/// A transaction id: the leader's epoch in the high half, its counter in the low half.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zxid(pub i64);

impl Zxid {
    /// The zxid of an empty database, before all others.
    pub const ZERO: Zxid = Zxid(0);

    /// Combines the two halves of a zxid.
    #[must_use]
    pub const fn new(epoch: Epoch, counter: u32) -> Self {
        Zxid(((epoch as i64) << 32) | counter as i64)
    }

    /// Reads hexadecimal digits without a sign, as in the names of files. `Long.parseLong` in Java accepts the same ones.
    #[must_use]
    pub fn from_digits(digits: &str) -> Option<Self> {
        if !digits.bytes().all(|b| b.is_ascii_hexdigit()) {
            return None;
        }
        i64::from_str_radix(digits, 16).ok().map(Zxid)
    }

    /// The epoch in the high half (arithmetic shift, so zxid -1 has epoch -1, storage.md 1.1).
    #[must_use]
    pub const fn epoch(self) -> Epoch {
        (self.0 >> 32) as Epoch
    }

    /// The counter in the low half.
    #[must_use]
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }

    /// The zxid of the next txn; `None` if the counter of this epoch is used up (zab.md 7).
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.counter().checked_add(1) {
            Some(counter) => Some(Zxid::new(self.epoch(), counter)),
            None => None,
        }
    }
}

/// The error for a string that is not a zxid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected a zxid like 0x100000003")]
pub struct NoZxid;

/// Reads the form in which zxids are written, such as `0x100000003`.
impl FromStr for Zxid {
    type Err = NoZxid;

    fn from_str(text: &str) -> Result<Self, NoZxid> {
        text.strip_prefix("0x").and_then(Self::from_digits).ok_or(NoZxid)
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A server of the ensemble: its `myid`, which is not negative.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Sid(pub i64);

impl Sid {
    /// What [`Sid::new`] accepts, for messages.
    pub const VALID: &str = "a whole number of 0 or more";

    /// `None` for a negative number, and for `i64::MAX`, by which an Apache observer says that it has no id.
    #[must_use]
    pub const fn new(number: i64) -> Option<Self> {
        if number >= 0 && number < i64::MAX { Some(Self(number)) } else { None }
    }

    /// Parses a decimal id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::new(text.trim().parse().ok()?)
    }

    /// The top byte of the ids of the sessions that this server creates.
    #[must_use]
    pub const fn session_prefix(self) -> u8 {
        self.0 as u8
    }

    /// Two of these servers whose session ids could collide, and why that is so.
    #[must_use]
    pub fn collision(sids: impl IntoIterator<Item = Self>) -> Option<String> {
        let mut by_prefix = [None; 256];
        sids.into_iter().find_map(|sid| {
            let other: Self = by_prefix[usize::from(sid.session_prefix())].replace(sid).filter(|other| *other != sid)?;
            Some(format!(
                "servers {} and {} could give two clients the same session ID, because their IDs differ by a multiple of 256",
                other.0, sid.0
            ))
        })
    }
}

/// The id of a session. Its top byte is the lowest byte of the id of the server that created the session.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub i64);

impl SessionId {
    /// No session: the server itself acts, for example when it removes a container, or a client asks for a new session.
    pub const NONE: SessionId = SessionId(0);

    /// The bits below the top byte, which the server chooses.
    const CHOSEN: i64 = (1 << 56) - 1;

    /// The first id that a server uses after a start: its myid in the top byte, a time in bits 16 to 55.
    ///
    /// `random` shifts the time to an arbitrary origin. Apache's time has one as well: it is measured from boot. So even if the
    /// clock stands still or goes backwards between two starts, the ids of ended sessions are not reused. That matters because a
    /// session's password is computed from its id: the clients of the ended sessions would be accepted for the new ones.
    #[must_use]
    pub const fn first(sid: Sid, clock_ms: u64, random: u64) -> Self {
        let time = (clock_ms.wrapping_add(random) << 24) >> 8;
        Self::issued(sid.session_prefix(), time as i64)
    }

    /// Never returns 0, which means no session, nor `i64::MIN`, which marks containers in `ephemeralOwner`.
    const fn issued(prefix: u8, chosen: i64) -> Self {
        let chosen = if chosen & Self::CHOSEN == 0 { 1 } else { chosen & Self::CHOSEN };
        SessionId(((prefix as u64) << 56) as i64 | chosen)
    }

    /// Whether this server may have created the session.
    #[must_use]
    pub const fn is_from(self, sid: Sid) -> bool {
        (self.0 >> 56) as u8 == sid.session_prefix()
    }

    /// The next id of the same server.
    #[must_use]
    pub const fn next(self) -> Self {
        Self::issued((self.0 >> 56) as u8, self.0.wrapping_add(1))
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A connection of a client. The number is not used again while the process runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);

/// A connection between two servers. The number is not used again while the process runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct LinkId(pub u64);

/// A snapshot that is being written or sent, and the tree walk that produces it. A database numbers its snapshots from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotId(pub u64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zxid_is_an_epoch_and_a_counter() {
        let zxid = Zxid::new(1, 7);
        assert_eq!((zxid.epoch(), zxid.counter()), (1, 7));
        assert_eq!(format!("{zxid:?}"), "0x100000007");
        assert_eq!("0x100000007".parse(), Ok(zxid));
        for text in ["", "0x", "7", "0x-1", "0x+1", "0xg", " 0x1", "0xffffffffffffffff"] {
            assert_eq!(text.parse::<Zxid>(), Err(NoZxid), "{text}");
        }
        assert_eq!(Zxid(-1).epoch(), -1);
        assert_eq!(Zxid::new(1, u32::MAX).next(), None);
        assert_eq!(Zxid::new(1, 7).next(), Some(Zxid::new(1, 8)));
    }

    #[test]
    fn session_ids_carry_the_server_in_the_top_byte() {
        let first = SessionId::first(Sid(1), 0x1234_5678, 0);
        assert_eq!(first.0 >> 56, 1);
        assert_eq!(first.0 & 0xffff, 0);
        assert_eq!(SessionId::first(Sid(0x80), 0, 0), SessionId(i64::MIN + 1));
        assert_eq!(SessionId::first(Sid(0), 0, 0), SessionId(1));
        let last = SessionId((2 << 56) - 1);
        assert_eq!(last.next(), SessionId(1 << 56 | 1));
        assert!(SessionId::first(Sid(1001), 7, 9).next().is_from(Sid(1001)) && !last.is_from(Sid(1001)));
    }
}
