//! The steps of a scenario. `N` is a server, `A` a client.
//!
//! ```text
//! servers 1:0x100000005 2:0            members and the txns in their logs; their epochs are those of the txns
//! server 2 snapshot 0x100000004 log 0x100000005-0x100000007 epochs 2/1      all details: accepted/current epoch
//! server 2 log 0x100000007 snapshot 0x100000005                 a snapshot that was taken while the log was written
//! observer 4 · apache 3                a member without a vote · a scripted peer in a server's place
//! outside 4 [observer] · lose members of N     a server that is no member yet · N's files with the members are lost
//! group 1 2 3 · weight 3 0             servers of one group · the weight of a server's vote
//! set window 3 | snapshots 8 | leaderServes no | localSessions | masters | readonlymode | autocreate no | alone | together | pings | reconfig [no] | standalone no
//! set epochTxns 5 | keepClientConnections false | forceSnapshotSync | syncs 1 | memoryForOneTree | bootstrapOnce | syncEnabled false | earlyCommit true | retryMs 0 | peerTimeoutMs 5000
//! set generatedSecret                  a new database gets a session secret, as on a real server
//! set latencyMs 650                    delays all messages between servers; a learner needs twice that to connect
//! set syncLimit 15                     in ticks; initLimit is twice that
//! set connectLimit 1 · set finalizeMs 600        connectToLearnerMasterLimit, in ticks · the wait for a better vote
//! expect loss of 0x100000004-0x100000005       exactly these committed txns must be lost in this paragraph; any other loss fails
//! times · watch N                      print the time of each line · print all that N sends, receives and writes
//! start N.. · stop N · kill N · crash N          SIGTERM · SIGKILL · power cut, which loses unflushed data
//! crash N before|behind W              a power cut right before or after W: flush, snapshot, acceptedEpoch, currentEpoch, truncate, forget, setAside, members
//! crash N with a hole                  a held flush returns; a power cut then loses only the first sector of the next batch
//! spoil snapshot.100000005 of N         the disk has damaged a file
//! flip log.100000001 of N at 150 · at -5        a bit flips in this byte of a file, or in this one from its end
//! fill disk of N · free disk of N      no snapshot and no txn fits · there is space again
//! scrub N · set selfRepair false       N checks its files, and replaces what is damaged · members do not repair themselves
//! alter /a of N                         the data of a znode change in N's memory
//! metric tree_digest_differs of N       print one of the gauges of repairs
//! suspect tree of N [by zkd]           an earlier start of N has failed its digests, which Apache or zkd had written
//! accept the loss on N                  the operator runs the last command that N has named for that; a restart has to follow
//! lose log.100000005 of N · lose logs of N       one log file · all files in dataLogDir are removed
//! lose text files of N                  only Apache's files are left, as after a migration or in a copy
//! record epoch 3 after 0x… on N         N's ensembleRecord has an epoch that was never established
//! record epoch 3 after 0x… on N by Apache       or one without a mark
//! committed 0x… on N                   the content of N's committedZxid
//! lines of N 1 2=host 3o                the members in N's files from its next start on: 2 on another host, 3 an observer
//! dynamic lines of N 0x200000000 1 2     the same in a file whose name has this version
//! next lines of N 0x200000000 3 4       the version and the members in N's file `zoo.cfg.dynamic.next`
//! initialize N                          the operator creates the marker `initialize` in dataDir
//! oracle of N says yes|no [for 1 s]    the answer for the process that runs; a yes may expire
//! hold W of N · release W of N         W does not finish until it is released: flush, snapshot, read
//! hold transfer to N · release transfer to N     a snapshot that is sent to N stops after its first bytes
//! hold queue to N · release queue to N           N lags: packets for it wait at the server that it learns from, except urgent ones
//! pause N · resume N                   the process stands still; afterwards its timer fires before it reads anything
//! hold N -> M · release N -> M         messages from N to M wait
//! partition 1 2 | 3 · heal             no message gets from one side to the other
//! disconnect N M                       their quorum connection breaks
//! N closes its election connection to M         M sees the end, N reports nothing: it is about to dial again
//! N dials M                            a new election connection
//! wait 3 s|ms · show N..               time passes · print the state of servers
//! at N M.. priority 5 [draining]       these servers announce their cards; without one a server cannot take over
//! at N move leader [to M] · at N check move to M · at N close A · at N status      an operator asks N
//! A connects to N [3000ms] [read-only] [unnoticed] [renumbered]      its old server is not told; its xids begin again
//! A leaves · A falls silent · A ping   only this ping's response is printed, not those of the automatic ones
//! A exists|children /path [watch] · A addWatch /path [recursive] · A malformed       a create that does not decode
//! A resumeWatch /path since 0x…        restores a recursive watch after a reconnection
//! A reconfig +4 +5o +6@ -1 | =1 =2 =3o [version=0x…]      joins, as an observer, at another address, leaves | all members
//! A create|set|get|delete|check /path [data] [ephemeral] [watch] · A multi create /a , set /b 1 · A sync · A close
//! N -> M PACKET …                      a scripted peer sends a packet to the quorum port; FOLLOWERINFO connects
//! N -> M PROPOSAL 0x… createSession    the txn for the session that was last requested from N
//! N -> M PROPOSAL 0x… wrongDigest      a txn whose digest does not fit the tree
//! N -> M SNAP 0x… unfinished           the packet, without the database that follows it
//! N -> M vote LOOKING leader=3 zxid=0x… epoch=1 round=1 [version=] [config=] [bytes=]
//! N -> M REQUEST createSession session=4 [timeout=1000]      a scripted learner has a new client
//! N connects from home|elsewhere        whether N's next quorum connections come from its configured address; at first they do not
//! N is certified for HOST              the others verify N's certificate from now on; its entry has the host hN
//! N falls quiet                        a scripted peer stops answering pings
//! ```

use zkd_core::config::ServerSpec;
use zkd_core::database::storage::repair::Suspicion;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::committed_zxid::write_committed;
use zkd_core::files::suspect_tree;

use crate::support::consent::follow_step;
use zkd_core::replication::peer::{Input, OracleAnswer};
use zkd_core::replication::zab::{Ensemble, EnsembleRecord, EpochStart, Membership};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{Sid, Zxid};

use super::initial_files::{self, zxid, zxids};
use super::server::Server;
use super::support::environment::{Environment, LEADER_END};
use super::support::storage::{remove_logs, remove_text_files};
use super::world::{Node, World};

pub(crate) fn node(word: &str) -> Result<Node, String> {
    word.parse().map_err(|_| format!("{word:?} is no server"))
}

fn number<T: std::str::FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("{word:?} is no number"))
}

fn nodes(words: &[&str]) -> Result<Vec<Node>, String> {
    words.iter().map(|word| node(word)).collect()
}

/// `1`, `2=host`, or `3o` for an observer.
pub(crate) fn entries(version: i64, words: &[&str]) -> Result<Ensemble, String> {
    let entry = |word: &&str| {
        let (id, host) = word.split_once('=').map_or((*word, None), |(id, host)| (id, Some(host.to_owned())));
        let (id, role) = id.strip_suffix('o').map_or((id, "participant"), |id| (id, "observer"));
        let host = host.unwrap_or_else(|| format!("h{id}"));
        ServerSpec::parse(node(id)?, &format!("{host}:2888:3888:{role};2181"))
            .ok_or_else(|| format!("{word:?} is no entry"))
    };
    Ok(Ensemble::new(version, words.iter().map(entry).collect::<Result<Vec<_>, _>>()?))
}

impl World {
    /// Executes one step.
    pub(crate) fn step(&mut self, text: &str) -> Result<(), String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        if let ["spoil" | "flip", _, "of", id, ..] | ["lose", _, "of", id] = words[..]
            && (words[1].starts_with("log") || words[1].starts_with("snapshot"))
        {
            self.judge.damaged.insert(node(id)?);
        }
        match words[..] {
            ["servers", ref servers @ ..] => servers.iter().try_for_each(|server| self.member(server))?,
            ["server", id, ref rest @ ..] => self.member_in_full(node(id)?, rest)?,
            ["outside", id, ref role @ ..] => {
                let role = if role.is_empty() { "participant" } else { "observer" };
                self.settings.outside.insert(node(id)?, role);
                self.servers.insert(node(id)?, Server::default());
            }
            ["lose", "members", "of", id] => {
                self.servers.get_mut(&node(id)?).ok_or("there is no such server")?.members = None
            }
            ["observer", id] => _ = self.settings.members.insert(node(id)?, "observer"),
            ["apache", id] => {
                self.settings.members.entry(node(id)?).or_insert("participant");
                self.servers.remove(&node(id)?);
                self.add_scripted_peer(node(id)?);
            }
            ["group", ref members @ ..] => {
                let group = self.settings.groups.len() as u64 + 1;
                let sids = nodes(members)?.into_iter().map(Sid).collect();
                self.settings.groups.push((group, sids));
            }
            ["weight", id, weight] => self.settings.weights.push((Sid(node(id)?), number(weight)?)),
            ["set", ref setting @ ..] => self.set(setting)?,
            ["times"] => self.times = true,
            ["watch", id] => _ = self.watched.insert(node(id)?),
            ["start", ref servers @ ..] => {
                for server in nodes(servers)? {
                    if self.is_up(server) {
                        return Err(format!("{server} runs already"));
                    }
                    if self.servers.values().all(|server| server.boot == 0) {
                        self.judge_initial_files(server);
                    }
                    if let Err(reason) = self.start(server) {
                        self.print(format!("{server} does not start: {}", crate::warnings::named(&reason)));
                    }
                }
            }
            ["stop", id] => {
                self.process(node(id)?).stopping = true;
                self.give(node(id)?, Input::Stop);
            }
            ["kill", ref servers @ ..] => nodes(servers)?.into_iter().for_each(|server| self.end(server)),
            ["crash", id, when @ ("before" | "behind"), work] => {
                let server = self.servers.get_mut(&node(id)?).ok_or("there is no such server")?;
                server.crash = Some((when == "before", work.to_owned()));
            }
            ["crash", id, "with", "a", "hole"] => self.crash_with_hole(node(id)?)?,
            ["crash", ref servers @ ..] => nodes(servers)?.into_iter().for_each(|server| self.crash(server)),
            ["hold", from, "->", to] => _ = self.held.entry((node(from)?, node(to)?)).or_default(),
            ["release", from, "->", to] => self.release(node(from)?, node(to)?),
            ["hold", work @ ("flush" | "snapshot" | "read"), "of", id] => {
                let server = self.servers.get_mut(&node(id)?).ok_or("there is no such server")?;
                server.held.insert(work.to_owned());
            }
            ["release", work @ ("flush" | "snapshot" | "read"), "of", id] => self.release_disk(node(id)?, work),
            ["hold", "transfer", "to", id] => _ = self.held_transfers.entry(node(id)?).or_default(),
            ["release", "transfer", "to", id] => {
                let events = self.held_transfers.remove(&node(id)?).ok_or("it is not held")?;
                events.into_iter().for_each(|event| self.after(1, event));
            }
            ["hold", "queue", "to", id] => _ = self.queued.entry(node(id)?).or_default(),
            ["release", "queue", "to", id] => {
                for (conn, bytes) in self.queued.remove(&node(id)?).ok_or("it is not held")? {
                    self.transmit(conn, LEADER_END, bytes);
                }
            }
            ["pause", id] => _ = self.paused.entry(node(id)?).or_default(),
            ["resume", id] => self.resume(node(id)?)?,
            ["spoil", file, "of", id] => {
                let dir = if file.starts_with("log") { Dir::Logs } else { Dir::Snapshots };
                let at = if file == EnsembleRecord::FILE { 0 } else { 100 };
                self.disk(node(id)?).write_at(dir, file, at, b"rubbish", false).map_err(|error| error.to_string())?;
            }
            ["flip", file, "of", id, "at", at] => self.flip(node(id)?, file, at)?,
            [what @ ("fill" | "free"), "disk", "of", id] => self.disk(node(id)?).set_full(what == "fill"),
            ["scrub", id] => self.scrub(node(id)?)?,
            ["alter", path, "of", id] => self.alter(node(id)?, path),
            ["record", "epoch", epoch, "after", after, "on", id, ref by @ ..] => {
                let (disk, epoch) = (self.disk(node(id)?), epoch.parse().map_err(|_| "an epoch is a number")?);
                let mut record = EnsembleRecord::load(&*disk).map_err(|error| error.to_string())??;
                let mark = if by == ["by", "Apache"] { 0 } else { 99 };
                record.epochs.begin(EpochStart { epoch, after: zxid(after), mark });
                record.save(&*disk).map_err(|error| error.to_string())?;
            }
            ["committed", upto, "on", id] => {
                write_committed(&*self.disk(node(id)?), zxid(upto)).map_err(|error| error.to_string())?;
                self.judge.commits(node(id)?, zxid(upto), &[]);
            }
            ["lose", "logs", "of", id] => remove_logs(&self.disk(node(id)?)),
            ["lose", file, "of", id] if file.starts_with("log.") => {
                let disk = self.disk(node(id)?);
                let lost = disk.remove(Dir::Logs, file).and_then(|()| disk.sync_dir(Dir::Logs));
                lost.map_err(|error| error.to_string())?;
            }
            ["lose", "text", "files", "of", id] => remove_text_files(&self.disk(node(id)?)),
            ["dynamic", "lines", "of", id, version, ref servers @ ..] => {
                let members = Membership::settled(entries(zxid(version).0, servers)?);
                self.servers.entry(node(id)?).or_default().members = Some(members);
            }
            ["lines", "of", id, ref servers @ ..] => {
                self.servers.entry(node(id)?).or_default().members = Some(Membership::settled(entries(0, servers)?))
            }
            ["next", "lines", "of", id, version, ref servers @ ..] => {
                let mut members = self.members(node(id)?);
                members.propose(entries(zxid(version).0, servers)?);
                self.servers.entry(node(id)?).or_default().members = Some(members);
            }
            ["suspect", "tree", "of", id, ref writer @ ..] => {
                let suspicion = Suspicion { since: Zxid::ZERO, is_certain: !writer.is_empty() };
                suspect_tree::record(&*self.disk(node(id)?), Some(suspicion)).map_err(|error| error.to_string())?;
            }
            ["accept", "the", "loss", "on", id] => {
                let name = self.named_losses.get(&node(id)?).ok_or("it has named no loss")?;
                follow_step(&self.disk(node(id)?), &format!("`echo {name} > initialize`"));
                self.judge.damaged.insert(node(id)?);
            }
            ["initialize", id] => {
                let disk = self.disk(node(id)?);
                disk.create(Dir::DataRoot, "initialize").map_err(|error| error.to_string())?;
            }
            ["oracle", "of", id, "says", ref words @ ..] => {
                let answer = match words {
                    ["no"] => OracleAnswer::No,
                    ["yes"] => OracleAnswer::Yes { until: Instant::MAX },
                    ["yes", "for", "1", "s"] => OracleAnswer::Yes { until: self.clock().instant + Millis(1000) },
                    _ => return Err("an oracle says yes or no".to_owned()),
                };
                if words[0] == "yes" {
                    self.judge.alone.insert(node(id)?);
                }
                self.give(node(id)?, Input::Oracle(answer));
            }
            ["at", ref rest @ ..] => {
                let (servers, step) = rest.split_at(rest.iter().take_while(|word| node(word).is_ok()).count());
                nodes(servers)?.into_iter().try_for_each(|server| self.operator_step(server, step))?;
            }
            ["partition", ref sides @ ..] => self.partition(sides)?,
            ["heal"] => {
                let held: Vec<_> = self.held.keys().copied().collect();
                held.into_iter().for_each(|(from, to)| self.release(from, to));
            }
            ["disconnect", a, b] => {
                let id = self.link_between(node(a)?, node(b)?).ok_or("they are not connected")?;
                self.cut(id);
            }
            [id, "closes", "its", "election", "connection", "to", other] => {
                self.close_election_connection(node(id)?, node(other)?)
            }
            [id, "dials", other] => self.dial_election(node(id)?, node(other)?),
            ["wait", time, unit @ ("s" | "ms")] => {
                self.advance(number::<u64>(time)? * if unit == "s" { 1000 } else { 1 })
            }
            ["metric", name, "of", id] => {
                let gauges = self.process(node(id)?).metrics.repair.gauges();
                let (_, value) = gauges.iter().find(|(known, _)| *known == name).ok_or("there is no such gauge")?;
                self.print(format!("{id} {name} {value}"));
            }
            ["show", ref servers @ ..] => self.show(&nodes(servers)?),
            [from, "->", to, ref what @ ..] if !what.is_empty() => {
                self.scripted_peer_sends(node(from)?, node(to)?, what)?;
            }
            [id, "connects", "from", place @ ("home" | "elsewhere")] => {
                _ = self.settings.is_at_home.insert(node(id)?, place == "home")
            }
            [id, "is", "certified", "for", host] => _ = self.settings.certificates.insert(node(id)?, host.to_owned()),
            [id, "falls", "quiet"] => self.scripted_peer_stops_pings(node(id)?),
            [name, ref rest @ ..] if name.len() == 1 && !rest.is_empty() => {
                let name = name.chars().next().unwrap_or('?');
                match rest {
                    ["connects", "to", id, rest @ ..] => self.client_connects(name, node(id)?, rest)?,
                    ["leaves"] => self.client_leaves(name),
                    ["ping"] => self.client_pings_once(name)?,
                    ["falls", "silent"] => self.client_falls_silent(name)?,
                    _ => self.client_requests(name, rest)?,
                }
            }
            _ => return Err("there is no such step".to_owned()),
        }
        Ok(())
    }

    /// `2:0x100000005`.
    fn member(&mut self, server: &str) -> Result<(), String> {
        let (id, txns) = server.split_once(':').ok_or("a server and its txns, with a colon between")?;
        let node = node(id)?;
        self.settings.members.entry(node).or_insert("participant");
        let machine = Server::default();
        let logged = zxids(txns);
        self.judge.new_disk(node, logged.iter().copied());
        if let Some(last) = logged.last() {
            initial_files::write(&machine.disk, Zxid::ZERO, &[], &logged);
            initial_files::write_record(&machine.disk, logged.iter().copied());
            initial_files::write_epochs(&machine.disk, last.epoch(), last.epoch());
        }
        self.servers.insert(node, machine);
        Ok(())
    }

    /// `server 2 snapshot 0x100000004 log 0x100000005-0x100000007 epochs 2/1`.
    fn member_in_full(&mut self, node: Node, words: &[&str]) -> Result<(), String> {
        let mut machine = Server::default();
        let (mut snapshot, mut before, mut logged, mut epochs) = (Zxid::ZERO, Vec::new(), Vec::new(), None);
        let mut later = Vec::new();
        for pair in words.chunks(2) {
            match pair {
                // A second snapshot, taken while the log was written.
                ["snapshot", of] if !logged.is_empty() => later.push(zxids(of)),
                ["snapshot", of] => {
                    before = if of.contains(',') || zxid(of).counter() < 1000 { zxids(of) } else { Vec::new() };
                    snapshot = before.last().copied().unwrap_or_else(|| zxid(of));
                }
                ["log", txns] => logged = zxids(txns),
                ["epochs", both] => {
                    let (accepted, current) = both.split_once('/').ok_or("accepted/current")?;
                    epochs = Some((number(accepted)?, number(current)?));
                }
                other => return Err(format!("{other:?}")),
            }
        }
        self.settings.members.entry(node).or_insert("participant");
        initial_files::write(&machine.disk, snapshot, &before, &logged);
        initial_files::write_record(&machine.disk, before.iter().chain(&logged).copied());
        self.judge.new_disk(node, before.iter().chain(&logged).chain(later.iter().flatten()).copied());
        for holds in later {
            initial_files::write(&machine.disk, *holds.last().ok_or("a snapshot of nothing")?, &holds, &[]);
        }
        machine.boot = self.servers.get(&node).map_or(0, |old| old.boot);
        self.servers.insert(node, machine);
        let last = logged.last().copied().unwrap_or(snapshot).epoch();
        let (accepted, current) = epochs.unwrap_or((last, last));
        initial_files::write_epochs(&self.disk(node), accepted, current);
        Ok(())
    }

    fn set(&mut self, words: &[&str]) -> Result<(), String> {
        let settings = &mut self.settings;
        match words {
            ["window", value] => settings.quorum.commit_log_count = number(value)?,
            ["snapshots", value] => settings.snapshot_txns = number(value)?,
            ["syncs", value] => {
                settings.quorum.snap_syncs_max = number(value)?;
                settings.quorum.diff_syncs_max = number(value)?;
            }
            ["leaderServes", "no"] => settings.quorum.leader_serves = false,
            ["generatedSecret"] => settings.generates_secret = true,
            ["localSessions"] => {
                settings.quorum.local_sessions = true;
                settings.quorum.local_sessions_upgrade = true;
            }
            ["retryMs", value] => settings.quorum.connect_retry_ms = number(value)?,
            ["connectLimit", value] => settings.quorum.connect_limit = Some(number(value)?),
            ["finalizeMs", value] => settings.finalize_wait_ms = number(value)?,
            ["latencyMs", value] => settings.latency_ms = number(value)?,
            ["peerTimeoutMs", value] => settings.quorum.peer_timeout_ms = number(value)?,
            ["syncLimit", value] => {
                settings.quorum.sync_limit = number(value)?;
                settings.quorum.init_limit = 2 * settings.quorum.sync_limit;
            }
            ["masters"] => settings.quorum.observer_master_port = Some(2191),
            ["earlyCommit", "true"] => settings.quorum.commits_early = true,
            ["keepClientConnections", "false"] => settings.quorum.keeps_connections = false,
            ["memoryForOneTree"] => settings.limits.replaced_tree_bytes_max = 0,
            ["forceSnapshotSync"] => settings.quorum.force_snapshot_sync = true,
            ["epochTxns", value] => settings.epoch_txns_max = number(value)?,
            ["selfRepair", "false"] => settings.self_repair = false,
            ["readonlymode"] => settings.quorum.read_only_mode = true,
            ["autocreate", "no"] => settings.autocreate = false,
            ["bootstrapOnce"] => settings.bootstraps_once = true,
            ["syncEnabled", "false"] => settings.quorum.observer_writes = false,
            ["alone"] => settings.standalone = true,
            ["together"] => settings.standalone = false,
            ["reconfig"] => settings.reconfig_enabled = true,
            ["reconfig", "no"] => settings.reconfig_enabled = false,
            ["standalone", "no"] => settings.standalone_enabled = false,
            ["pings"] => self.pings = true,
            other => return Err(format!("nothing is called {other:?}")),
        }
        Ok(())
    }

    fn partition(&mut self, words: &[&str]) -> Result<(), String> {
        let sides: Vec<Vec<Node>> = words.split(|word| *word == "|").map(nodes).collect::<Result<_, _>>()?;
        for (at, side) in sides.iter().enumerate() {
            for other in sides.iter().enumerate().filter(|(other, _)| *other != at).flat_map(|(_, nodes)| nodes) {
                for node in side {
                    self.held.entry((*node, *other)).or_default();
                }
            }
        }
        Ok(())
    }
}
