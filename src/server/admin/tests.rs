use std::collections::{BTreeMap, HashMap};
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use parking_lot::RwLock;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::{ClientConnection, Database, ServerStatistics};
use zkd_core::database::tree::{Tree, TreeOptions};
use zkd_core::metrics::{AdvancedSummary, Metrics};
use zkd_core::replication::peer::{ExpirySets, Input, Mode, PeerCounters, RoleStatus, VoterTooSmall};
use zkd_core::replication::zab::{Ensemble, Membership};
use zkd_core::time::{Instant, Millis, Now, SessionTimeout, WallTime};
use zkd_core::wire::ids::{ConnectionId, SessionId, Sid, Zxid};
use zkd_io::net::{Clock, Connections, FourLetterWords, Throttles, WordResponse};

use super::*;

struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Now {
        Now { instant: Instant::from_millis(100_000), wall: WallTime::from_unix_millis(1_795_333_117_000) }
    }
}

struct FixedExpirySets(Option<ExpirySets>);

impl EventLoopQueries for FixedExpirySets {
    fn send(&self, _: Input) {}

    fn report(&self) -> PeerCounters {
        PeerCounters::default()
    }

    fn expiry_sets(&self) -> ExpirySets {
        self.0.clone().expect("only `dump` may query all sessions, because there can be very many")
    }

    fn too_small_voter(&self, _: Ensemble) -> Option<VoterTooSmall> {
        None
    }

    fn busy_time(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    fn reset(&self) {}
}

fn words(allowed: &str) -> FourLetterCommands {
    words_of(allowed, RoleStatus::default(), None, None)
}

/// A standalone server with one session.
fn words_with_session() -> FourLetterCommands {
    let tracked = Some(BTreeMap::from([(Instant::from_millis(106_000), vec![SessionId(0x1a)])]));
    words_of("*", RoleStatus::default(), None, Some(ExpirySets { tracked, local: None }))
}

/// A member of an ensemble like the one in the recordings.
fn member(mode: Mode) -> FourLetterCommands {
    member_with(mode, None)
}

fn member_with(mode: Mode, sets: Option<ExpirySets>) -> FourLetterCommands {
    FourLetterCommands::new(member_view(mode, sets))
}

/// The data of such a member.
pub(super) fn member_view(mode: Mode, sets: Option<ExpirySets>) -> ServerView {
    let text = "server.1=127.0.0.1:1:5:participant\nserver.2=127.0.0.1:2:6:participant\n\
                server.3=127.0.0.1:3:7:participant\nserver.4=127.0.0.1:4:8:observer\nversion=0";
    let membership = Some(Membership::settled(Ensemble::parse(text).unwrap()));
    let me = Sid(if mode == Mode::Observer { 4 } else { 1 });
    let serves = mode != Mode::Looking;
    let role_status = RoleStatus { mode, serves, leader: Some(Sid(3)), membership, ..RoleStatus::default() };
    view_of("*", role_status, Some(me), sets)
}

fn words_of(
    allowed: &str,
    role_status: RoleStatus,
    my_id: Option<Sid>,
    sets: Option<ExpirySets>,
) -> FourLetterCommands {
    FourLetterCommands::new(view_of(allowed, role_status, my_id, sets))
}

/// The data of a server that has not answered any request yet.
pub(super) fn view_of(
    allowed: &str,
    role_status: RoleStatus,
    my_id: Option<Sid>,
    sets: Option<ExpirySets>,
) -> ServerView {
    let tree = Tree::new(TreeOptions::default());
    let sessions = BTreeMap::from([(SessionId(0x1a), SessionTimeout(4000))]);
    let database = Database::new(tree, sessions, Zxid(0x1f), Arc::new(AuthConfig::default()));
    let info = ServerInfo {
        client_address: None,
        admin_url: None,
        snapshot_dir: "/nowhere/version-2".into(),
        log_dir: "/nowhere/version-2".into(),
        started_at: Instant::ORIGIN,
        client_threads: 1,
        my_id,
    };
    let metrics = Arc::<Metrics>::default();
    let pulse = Arc::clone(&database.pulse);
    let lines = format!("dataDir=/nowhere\ntickTime=2000\ninitLimit=10\nsyncLimit=5\n4lw.commands.whitelist={allowed}");
    let settings = Arc::new(zkd_core::config::Config::parse("zoo.cfg", &lines, &[]).unwrap());
    ServerView {
        info,
        settings: Arc::new(zkd_core::config::Reloadable::new(settings)),
        settings_health: Arc::default(),
        reloader: Arc::default(),
        client_port: Arc::new(2181.into()),
        secure_address: Arc::new(zkd_core::config::Reloadable::new(None)),
        role_status: Arc::new(RwLock::new(Arc::new(role_status))),
        pulse: Arc::clone(&pulse),
        database: Arc::new(RwLock::new(database)),
        connections: Arc::new(Connections::default()),
        statistics: Arc::new(ServerStatistics::new(Arc::clone(&metrics), pulse)),
        throttles: Arc::new(Throttles::new(&Default::default(), Arc::default())),
        trace_mask: Arc::new(TRACE_MASK.into()),
        memory_bytes: 1 << 30,
        metrics,
        top: Arc::default(),
        history: Arc::default(),
        backup: Arc::default(),
        disks: Arc::default(),
        peers: Arc::new(Peers::new(Default::default())),
        certificates: Vec::new(),
        clock: Arc::new(StoppedClock),
        event_loop: Arc::new(FixedExpirySets(sets)),
    }
}

fn asker() -> Arc<ClientConnection> {
    ClientConnection::new(ConnectionId(1), ([127, 0, 0, 1], 1).into(), WallTime::UNIX_EPOCH, Arc::default())
}

fn ask(words: &FourLetterCommands, word: &str) -> String {
    let word = *word.as_bytes().first_chunk().unwrap();
    match words.answer(word, b"", &asker()) {
        WordResponse::Text(text) => text,
        WordResponse::Deferred(work) => work(),
        WordResponse::Sliced(slices) => String::from_utf8(slices.flatten().collect()).unwrap(),
        WordResponse::NotAWord | WordResponse::Incomplete => panic!("no answer"),
    }
}

/// The recorded responses of a standalone Apache server, with `<…>` for values that vary.
fn recorded() -> HashMap<String, Vec<String>> {
    serde_json::from_str(include_str!("../../../tests/data/vectors/ops/4lw-standalone.json")).unwrap()
}

/// The recorded responses of the members of an Apache ensemble.
fn recorded_members() -> [(Mode, HashMap<String, Vec<String>>); 3] {
    let read = |text: &str| serde_json::from_str(text).unwrap();
    [
        (Mode::Leader, read(include_str!("../../../tests/data/vectors/ops/4lw-leader.json"))),
        (Mode::Follower, read(include_str!("../../../tests/data/vectors/ops/4lw-follower.json"))),
        (Mode::Observer, read(include_str!("../../../tests/data/vectors/ops/4lw-observer.json"))),
    ]
}

/// Whether `line` matches `pattern`, in which each `<…>` stands for any text.
fn fits(pattern: &str, line: &str) -> bool {
    match pattern.split_once('<') {
        None => pattern == line,
        Some((before, rest)) => {
            let Some(line) = line.strip_prefix(before) else { return false };
            let after = rest.split_once('>').map_or("", |(_, after)| after);
            (0..=line.len()).filter(|at| line.is_char_boundary(*at)).any(|at| fits(after, &line[at..]))
        }
    }
}

#[test]
fn answers_have_the_same_lines_as_apaches() {
    let words = words("*");
    let recorded = recorded();
    for word in ["conf", "crst", "dirs", "envi", "gtmk", "isro", "ruok", "srst", "srvr"] {
        let text = ask(&words, word);
        let (lines, expected): (Vec<_>, _) = (text.split('\n').collect(), &recorded[word]);
        assert_eq!(lines.len(), expected.len(), "{word}: {text}");
        for (line, pattern) in lines.iter().zip(expected) {
            // The recorded server had other limits and directories.
            let same_key = line.split('=').next() == pattern.split('=').next();
            assert!(fits(pattern, line) || (word == "conf" && same_key), "{word}: {line:?} is not like {pattern:?}");
        }
    }
}

#[test]
fn srst_resets_latencies() {
    let view = view_of("*", RoleStatus::default(), None, None);
    let reply = |ms| view.statistics.count_reply(9, Some(AdvancedSummary::readlatency), Millis(ms));
    let latency = || {
        let latency = view.statistics.latency();
        (latency.min_ms, latency.mean_ms, latency.max_ms)
    };
    [6, 7, 8].into_iter().for_each(reply);
    assert_eq!(latency(), (6, 7.0, 8));
    monitor::srst(&view);
    assert_eq!(latency(), (0, 0.0, 0));
    reply(2);
    assert_eq!(latency(), (2, 2.0, 2));
}

#[test]
fn mntr_has_all_of_apaches_metrics_in_the_same_form() {
    let text = ask(&words("*"), "mntr");
    let ours: HashMap<_, _> = text.lines().filter_map(|line| line.split_once('\t')).collect();
    let recorded = recorded();
    let theirs = recorded["mntr"].iter().filter_map(|line| line.split_once('\t'));
    let mut names = 0;
    // Metrics by namespace appear with their first sample.
    for (name, form) in theirs.filter(|(name, _)| !name.ends_with("_per_namespace")) {
        let value = ours.get(name).unwrap_or_else(|| panic!("{name} is missing"));
        match form {
            "<int>" => assert!(value.parse::<i64>().is_ok(), "{name} is {value}"),
            "<float>" => assert!(value.contains('.') && value.parse::<f64>().is_ok(), "{name} is {value}"),
            _ => assert!(fits(form, value), "{name} is {value}"),
        }
        names += 1;
    }
    // The recording is from Apache 3.9, which does not have these.
    let newer = ours.keys().filter(|name| name.starts_with("zk_op_count_") || name.starts_with("zk_ttl_node_")).count();
    let own = zkd_metrics::names().iter().filter(|name| ours.contains_key(&*format!("zk_{name}"))).count();
    assert_eq!((names, newer, ours.len() - own), (494, 26, 520));
}

#[test]
fn answers_of_members_have_the_same_lines_as_apaches() {
    for (mode, recorded) in recorded_members() {
        let view = member_view(mode, None);
        // In the recording the servers 1, 2 and 4 follow server 3.
        for learner in [1, 2, 4].into_iter().filter(|_| mode == Mode::Leader) {
            let metrics = view.metrics.learners.of(Sid(learner));
            metrics.queue_size.add(1);
            metrics.queue_time_ms.add(1);
        }
        let words = FourLetterCommands::new(view);
        for word in ["conf", "isro", "srvr"] {
            let text = ask(&words, word);
            let (lines, expected): (Vec<_>, _) = (text.split('\n').collect(), &recorded[word]);
            assert_eq!(lines.len(), expected.len(), "{word} of a {mode:?}: {text}");
            for (line, pattern) in lines.iter().zip(expected) {
                let same_key = line.contains('=') && line.split('=').next() == pattern.split('=').next();
                let same_kind = line.split(':').next() == pattern.split(':').next();
                assert!(fits(pattern, line) || same_key || same_kind, "{word} of a {mode:?}: {line:?}, {pattern:?}");
            }
        }
        let text = ask(&words, "mntr");
        let ours: HashMap<_, _> = text.lines().filter_map(|line| line.split_once('\t')).collect();
        let learners = ours.keys().filter(|name| name.contains("_learner_handler_qp_")).count();
        assert_eq!(learners, if mode == Mode::Leader { 3 * (5 + 9) } else { 0 });
        for (name, form) in recorded["mntr"].iter().filter_map(|line| line.split_once('\t')) {
            if name.ends_with("_per_namespace") {
                continue;
            }
            let value = ours.get(name).unwrap_or_else(|| panic!("a {mode:?} lacks {name}"));
            assert!(form.starts_with('<') || form == *value, "{name} of a {mode:?} is {value}");
        }
    }
}

#[test]
fn a_server_without_a_leader_answers_that_it_does_not_serve() {
    let words = member(Mode::Looking);
    for (word, answer) in [
        ("ruok", "imok"),
        ("isro", "null"),
        ("srvr", "This ZooKeeper instance is not currently serving requests\n"),
        ("mntr", "This ZooKeeper instance is not currently serving requests\n"),
        ("hash", "This ZooKeeper instance is not currently serving requests"),
    ] {
        assert_eq!(ask(&words, word), answer);
    }
    assert!(ask(&words, "envi").starts_with("Environment:"));
}

#[test]
fn a_follower_dumps_all_sessions() {
    assert!(
        ask(&member_with(Mode::Follower, Some(ExpirySets::default())), "dump")
            .starts_with("SessionTracker dump:\nGlobal Sessions(1):\n0x1a\t4000ms\n")
    );
}

#[test]
fn dump_shows_sessions_by_expiry_time() {
    let expected = "SessionTracker dump:\nSession Sets (1)/(1):\n1 expire at Sun Nov 22 07:38:43 UTC 2026:\n\t0x1a\n\
                    ephemeral nodes dump:\nSessions with Ephemerals (0):\nConnections dump:\n\
                    Connections Sets (0)/(0):\n";
    let text = ask(&words_with_session(), "dump");
    let day = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "#");
    assert_eq!(day(&text).lines().count(), day(expected).lines().count(), "{text}");
    assert!(text.contains(" 2026:\n\t0x1a\n"), "{text}");
}

#[test]
fn words_that_are_not_in_the_whitelist_are_refused() {
    let words = words("ruok");
    assert_eq!(ask(&words, "ruok"), "imok");
    assert_eq!(ask(&words, "stat"), "stat is not executed because it is not in the whitelist.\n");
    assert!(ask(&words, "srvr").starts_with("Zookeeper version: 3.9.6-"));
    assert!(matches!(words.answer(*b"\0\0\0\x2d", b"", &asker()), WordResponse::NotAWord));
}

#[test]
fn stmk_needs_a_mask() {
    let words = words("*");
    assert!(matches!(words.answer(*b"stmk", b"\0\0", &asker()), WordResponse::Incomplete));
    let masked = words.answer(*b"stmk", &420i64.to_be_bytes(), &asker());
    assert!(matches!(masked, WordResponse::Text(mask) if mask == "420"));
}

#[test]
fn connections_are_shown_as_by_apache() {
    let shown = |address: SocketAddr| {
        let connection = ClientConnection::new(
            ConnectionId(1),
            address,
            WallTime::from_unix_millis(77),
            Arc::new(ServerStatistics::default()),
        );
        connections::short_line(&connection.info())
    };
    assert_eq!(shown(([127, 0, 0, 1], 5555).into()), " /127.0.0.1:5555[0](queued=0,recved=0,sent=0");
    let local = " /[0:0:0:0:0:0:0:1]:5555[0](queued=0,recved=0,sent=0";
    assert_eq!(shown((Ipv6Addr::LOCALHOST, 5555).into()), local);
}

#[test]
fn control_characters_are_replaced() {
    assert_eq!(four_letter_words::printable("/a\n\t0x1\u{1b}[2J\u{9b}2J\r\n".to_owned()), "/a\n\t0x1?[2J?2J?\n");
    assert_eq!(watches::one_line("/a\n\t0x1"), "/a??0x1", "a client cannot add a line");
}
