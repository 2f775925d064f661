//! What happens to the servers of an ensemble, in all combinations.

use std::fmt;

/// The voters before and after a change of the static configuration.
const CHANGES: [(&[i64], &[i64]); 13] = [
    (&[1, 2], &[1, 2]),
    (&[1], &[1, 2]),
    (&[1, 2, 3], &[1, 2, 3]),
    (&[1], &[1, 2, 3]),
    (&[1, 2, 3], &[1, 2]),
    (&[1, 2, 3], &[1, 2, 3, 4]),
    (&[1, 2, 3, 4], &[1, 2, 3]),
    (&[1, 2, 3], &[2, 3, 4]),
    (&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]),
    (&[1, 2, 3], &[1, 2, 3, 4, 5]),
    (&[1, 2, 3, 4, 5], &[1, 2, 3]),
    (&[1, 2, 3, 4, 5], &[3, 4, 5]),
    (&[1, 2, 3], &[1, 4, 5]),
];

/// What a server has when it restarts, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Data {
    /// Its log is gone, and it notices that.
    LogLost,
    /// Its directories are empty.
    Empty,
    /// It was down during the last write.
    Behind,
    All,
}

/// What happens to one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    Runs,
    Down,
    Restarts { has_new_config: bool, data: Data },
}

/// One combination.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) old: &'static [i64],
    pub(super) new: &'static [i64],
    /// The fate of server 1, 2, and so on.
    pub(super) fates: Vec<Fate>,
    /// Whether the first leader is the server with the highest id. Otherwise that one starts late.
    pub(super) highest_leads: bool,
    /// Whether servers restart after a power cut, so that their peers notice it only when they send something.
    pub(super) is_silent: bool,
    /// Of two voters: the one that an oracle allows to serve alone.
    pub(super) allowed: Option<i64>,
}

impl Setup {
    /// All setups of at most so many servers, of which at most so many restart.
    pub(super) fn all(servers: usize, restarts: usize) -> Vec<Self> {
        let mut all = Vec::new();
        for (old, new) in CHANGES {
            let count = old.iter().chain(new).max().copied().unwrap_or(0);
            if count as usize > servers {
                continue;
            }
            let oracles: &[_] = if old == new && count == 2 { &[None, Some(1), Some(2)] } else { &[None] };
            for fates in fates(old, new, count) {
                let restarting = fates.iter().filter(|fate| matches!(fate, Fate::Restarts { .. })).count();
                for (highest_leads, is_silent) in [(true, false), (true, true), (false, false), (false, true)] {
                    if restarting <= restarts && (highest_leads || old.len() > 2) && (restarting > 0 || !is_silent) {
                        let setup =
                            |allowed| Self { old, new, fates: fates.clone(), highest_leads, is_silent, allowed };
                        all.extend(oracles.iter().copied().map(setup));
                    }
                }
            }
        }
        all
    }

    pub(super) fn servers(&self) -> usize {
        self.fates.len()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = i64> + use<> {
        1..=i64::try_from(self.servers()).expect("a few servers")
    }

    pub(super) fn fate(&self, id: i64) -> Fate {
        self.fates[id as usize - 1]
    }

    /// What a server has after its fate; `None` if it is down.
    pub(super) fn data(&self, id: i64) -> Option<Data> {
        match self.fate(id) {
            Fate::Runs => Some(Data::All),
            Fate::Down => None,
            Fate::Restarts { data, .. } => Some(data),
        }
    }

    /// The voters in a server's configuration before its fate.
    pub(super) fn first_voters(&self, id: i64) -> &'static [i64] {
        if self.old.contains(&id) { self.old } else { self.new }
    }

    /// The voters in a server's configuration after its fate.
    pub(super) fn voters(&self, id: i64) -> &'static [i64] {
        if let Fate::Restarts { has_new_config: true, .. } = self.fate(id) { self.new } else { self.first_voters(id) }
    }
}

/// All combinations of fates. A server can only have a configuration that names it.
fn fates(old: &[i64], new: &[i64], count: i64) -> Vec<Vec<Fate>> {
    (1..=count).fold(vec![Vec::new()], |combinations, id| {
        let mut fates = vec![Fate::Runs, Fate::Down];
        for (has_new_config, is_possible) in [(false, old.contains(&id)), (true, new.contains(&id) && new != old)] {
            let all = [Data::All, Data::Behind, Data::Empty, Data::LogLost];
            fates.extend(all.into_iter().filter(|_| is_possible).map(|data| Fate::Restarts { has_new_config, data }));
        }
        combinations.iter().flat_map(|before| fates.iter().map(|fate| [&before[..], &[*fate]].concat())).collect()
    })
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "voters {:?} to {:?}", self.old, self.new)?;
        for id in self.ids() {
            match self.fate(id) {
                Fate::Restarts { has_new_config, data } => {
                    write!(f, ", {id} restarts {} {data:?}", if has_new_config { "new" } else { "old" })?;
                }
                fate => write!(f, ", {id} {fate:?}")?,
            }
        }
        write!(f, ", highest leads {}, silent {}, oracle {:?}", self.highest_leads, self.is_silent, self.allowed)
    }
}
