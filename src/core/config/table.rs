//! The table of settings: one row for each key. Parsing, defaults, reloads, `zkd config`, the comparison of members, the help and
//! docs/reference/configuration.md are derived from it. `row.rs` explains the parts of a row, and `values.rs` has most of the parsers.
//!
//! The defaults are Apache's.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use super::ProtectionKind::{Operators, Password, Quotas, Revocations, Rules, SessionSecret};
use super::comparison::whole;
use super::row::InApache::{BareProperty, File};
use super::row::MatchBy::{Admission, Fingerprint, Limit, Safeguard, Value};
use super::row::{GroupRows, Row, SettingGroup, key, named, no_key, optional, prefixed, section, settings, unset};
use super::values::*;
use super::*;
use crate::time::Millis;
use crate::wire::ids::Sid;

impl Config {
    /// `tickTime` as a duration.
    #[must_use]
    pub const fn tick(&self) -> Millis {
        Millis(self.tick_ms)
    }
}

settings! {
    /// All settings, and what the files say about this server.
    struct Config {
        in "basics"
        /// The [data directory](files.md), which holds snapshots, epoch files and `myid`.
        data_dir: PathBuf = unset("dataDir", "required", directory).file_only();
        /// Directory for the transaction log.
        data_log_dir: Option<PathBuf> = optional("dataLogDir", "`dataDir`", directory).file_only();
        /// Port for client connections. It can also be given in the `server.N` entry.
        client_port: Option<u16> = optional("clientPort", "from `server.N`", port).file_only();
        /// Address that the client port binds to. An IPv6 address may include an interface: `fe80::1%eth0`.
        client_host: Option<String> = unset("clientPortAddress", "all addresses", host).file_only();
        /// Listens only on IPv4 where an address is not given, and uses only the IPv4 addresses of a name that has any.
        only_ipv4: bool = key("java.net.preferIPv4Stack", "false", flag).apache(BareProperty);
        /// Which addresses of a name come first: IPv6 (`true`), IPv4 (`false`), or as the `system` orders them.
        address_order: AddressOrder = key("java.net.preferIPv6Addresses", "false", host_port::address_order).apache(BareProperty);
        /// Listen backlog of the client port. -1 means 4096, or the kernel's limit if that is lower.
        listen_backlog: i32 = key("clientPortListenBacklog", "-1", integer).file_only();
        /// Length of a tick, in ms. Most timeouts are multiples of it.
        tick_ms: u64 = key("tickTime", "3000", positive).file_only().must_match(Value);
        /// Shortest session timeout that a client can negotiate, in ms.
        session_timeout_min_ms: Option<i32> = unset("minSessionTimeout", "2 ticks", unless_negative).file_only();
        /// Longest session timeout that a client can negotiate, in ms.
        session_timeout_max_ms: Option<i32> = unset("maxSessionTimeout", "20 ticks", unless_negative).file_only();
        /// The [log level](log-messages.md#log-level-and-format), optionally with levels for modules: `info,zkd::net=debug`.
        log_level: Option<String> = optional("logLevel", "`--log-level`, or `info`", log_level).zkd().reloadable();

        in "membership"
        /// The members, whose IDs N must not differ by a multiple of 256, and their groups and weights in a hierarchical quorum, for example `group.1=1:2:3`. The
        /// default weight is 1, and a server with weight 0 never becomes leader.
        members: DynamicConfig = no_key().and("server.N", "", member).and("group.G", "", member).and("weight.N", "", member).file_only();
        /// If false, a single server runs as a one-member ensemble, to which you can add servers later.
        standalone: bool = key("standaloneEnabled", "true", flag).file_only();
        /// Enables [dynamic reconfiguration](../operator-guide/membership.md#dynamic-reconfiguration).
        reconfig: bool = key("reconfigEnabled", "false", flag).file_only().must_match(Value);
        /// File that holds the `server.N` entries. With `reconfigEnabled=true`, the server writes it.
        dynamic_file: Option<PathBuf> = optional(DYNAMIC_FILE, "", file).file_only();
        /// Settings that only an ensemble uses.
        quorum: QuorumConfig = section();

        in "clients"
        /// Maximum number of connections from one IP address to one port. 0 or less means unlimited.
        connections_per_address_max: Option<usize> = key("maxClientCnxns", "60", limit).file_only().shared();
        /// Maximum total number of client connections. With 0, the limit follows from the memory: 16,384 plaintext or 5,041 TLS
        /// connections with 256 MiB.
        connections_max: Option<usize> = key("maxCnxns", "0", limit).shared();
        /// Maximum request size, in bytes and without a unit. It also limits the size of a znode's data.
        frame_bytes_max: usize = key("jute.maxbuffer", "1048575", request_size).apache(BareProperty).must_match(Value);
        /// Number of bytes by which a transaction may exceed `jute.maxbuffer`. At least 1024 are allowed.
        frame_extra_bytes: Option<usize> = optional("jute.maxbuffer.extrasize", "`jute.maxbuffer`", natural);
        /// Maximum number of outstanding requests. At the limit, the server stops reading from connections that have outstanding
        /// requests. With more than two voters, each server's share is this number divided by (voters - 1).
        outstanding_max: i64 = key("globalOutstandingLimit", "1000", positive).shared();
        /// Size from which a request is considered large. -1 means never.
        large_request_threshold: Option<usize> = key("largeRequestThreshold", "-1", size_or_off).shared();
        /// Maximum total size of outstanding large requests. A connection that would exceed it is closed.
        large_request_bytes_max: usize = key("largeRequestMaxBytes", "104857600", |v| total_size(v, I32_MAX)).shared();
        /// Enables TCP keepalive on client connections.
        client_keep_alive: bool = key("clientTcpKeepAlive", "false", flag);
        /// Time that a new connection has to request a session, in ms. Also the timeout for [large reports](admin-api.md#large-reports).
        sessionless_ms: u64 = key("nio.sessionlessCnxnTimeout", "10000", positive);
        /// Number of [threads that serve client connections](../operator-guide/overload.md#threads). Apache's only poll, and default to √(cores/2).
        client_threads: Option<usize> = optional("nio.numSelectorThreads", "half the CPU cores, at most 32, and at most one per 128 MiB of memory", |v| number(v, 1..=1024));
        /// Maximum number of concurrent TLS handshakes. Further connections are closed. -1 means unlimited.
        handshakes_max: Option<u64> = key("netty.server.outstandingHandshake.limit", "-1", |v| scaled_limit(v, 1)).shared();
        /// Limits on memory.
        memory: MemoryConfig = section();
        /// Limits on new connections and on requests.
        throttle: ThrottleConfig = section();

        in "throttling"
        /// A [rate limit](../operator-guide/overload.md#rate-limits) for one user or network.
        rate_limits: BTreeMap<String, RateLimitRule> = named("rateLimit.NAME", RateLimitRule::parse).zkd().shared();
        /// With `report`, requests above a rate limit are logged and counted, but not delayed.
        only_reports_rates: bool = key("rateLimitMode", "delay", |v| choice(v, &[("delay", false), ("report", true)])).zkd().shared();

        in "storage"
        /// Number of transactions between snapshots, randomly reduced by up to half. Unless it is set,
        /// [the size of the tree matters too](../operator-guide/disk-space.md#when-snapshots-are-written).
        snapshot_txns: Option<u64> = optional("snapCount", "100000, more for a large tree", |v| at_least(v, 2));
        /// Amount of transaction log between snapshots, in KiB. 0 or less disables this trigger. The default grows only if
        /// `snapCount` is not set.
        snapshot_bytes: Option<u64> = optional("snapSizeLimitInKb", "4194304, more for a large tree", kibibytes);
        /// Size at which the transaction log rolls over to a new file, in KiB. -1 means never.
        log_bytes_max: Option<u64> = key("txnLogSizeLimitInKb", "-1", |v| scaled_limit(v, 1024));
        /// Step in which log files are preallocated, in KiB, up to 6.25% of the free space.
        log_preallocation_bytes: u64 = key("preAllocSize", "65536", kibibytes);
        /// Interval at which old snapshots and logs are purged: a number of hours, or a duration such as `10m`. 0 means never.
        purge_interval: Option<Duration> = key("autopurge.purgeInterval", "0", interval).file_only();
        /// Number of snapshots that a purge retains, at least 3. Fewer are kept [if the volume would be full](../operator-guide/disk-space.md#when-disk-space-gets-short).
        purge_keep: usize = key("autopurge.snapRetainCount", "3", |v| at_least(v, 3)).file_only();
        /// Compression for snapshots: `gz` or `snappy`.
        snapshot_compression: Compression = unset("snapshot.compression.method", "", compression);
        /// If exactly `no`, the transaction log is not flushed (fsync). Acknowledged writes can then be lost.
        force_sync: bool = key("forceSync", "yes", |v| exactly(v, "no"));
        /// Logs a warning when a flush takes longer than this, in ms.
        fsync_warning_ms: u64 = key("fsync.warningthresholdms", "1000", natural);
        /// Maximum time that a flush is delayed to batch more transactions (group commit), in ms.
        flush_delay_ms: u64 = key("flushDelay", "0", natural);
        /// Ends the `flushDelay` early if no transaction arrives for this long, in ms.
        flush_poll_ms: Option<u64> = optional("maxWriteQueuePollTime", "a third of `flushDelay`", natural);
        /// Maximum number of transactions per flush. Unlike in Apache, those that arrive together are not split.
        flush_txns_max: Option<usize> = key("maxBatchSize", "1000", limit);
        /// Creates missing data directories.
        data_dir_autocreate: bool = key("datadir.autocreate", "true", flag);
        /// If false, a member with an empty data directory does not vote until it has synced with a leader. To bootstrap a new
        /// ensemble, create a file named `initialize` in `dataDir` or `dataLogDir`.
        database_autocreate: bool = key("db.autocreate", "true", flag);
        /// A member with damaged files or a wrong tree [replaces its database with the leader's](../operator-guide/troubleshooting.md#a-members-files-are-damaged).
        /// If false, it refuses to start with damaged files, and only reports a wrong tree.
        self_repair: bool = key("selfRepair", "true", flag).zkd();
        /// Interval at which the files that the next start would need are checked for damage: a number of hours, or a duration
        /// such as `10m`. 0 means never.
        scrub_interval: Option<Duration> = key("scrubInterval", "1h", interval).zkd();
        /// Accepts transaction logs without a snapshot. Set it for the first start after an upgrade from ZooKeeper 3.4.
        trust_empty_snapshot: bool = key("snapshot.trust.empty", "false", flag);
        /// Records a digest (checksum) of the whole tree in the log and in snapshots.
        digest: bool = key("digest.enabled", "true", flag).must_match(Value);
        /// Writes the last zxid into snapshots. The `snapshot` and `restore` admin commands require it.
        snapshot_last_zxid: bool = key("serializeLastProcessedZxid.enabled", "true", flag);
        /// The transaction that closes a session lists the session's ephemeral znodes.
        close_session_txn: bool = key("closeSessionTxn.enabled", "true", flag).must_match(Value);

        in "znodes"
        /// Enables TTL znodes.
        extended_types: bool = key("extendedTypesEnabled", "false", flag).must_match(Value);
        /// Reads TTL znodes written by ZooKeeper 3.5.3. Requires `extendedTypesEnabled`.
        emulate_353: bool = key("emulate353TTLNodes", "false", flag).must_match(Value);
        /// Sends persistent watches [the changes that they missed](../application-guide/client-behaviour.md#persistent-watches-catch-up) while their client was disconnected.
        watches_catch_up: bool = key("persistentWatchCatchUp", "true", flag).zkd().shared();
        /// Rejects writes that exceed a [hard quota](../operator-guide/overload.md#quotas).
        enforce_quota: bool = key("enforceQuota", "false", flag).protection(Quotas).must_match(Value);
        /// Interval between checks for empty containers and expired TTL znodes, in ms.
        container_check_ms: u64 = key("znode.container.checkIntervalMs", "60000", positive).apache(BareProperty);
        /// Maximum number of containers and TTL znodes deleted per minute.
        container_per_minute_max: u64 = key("znode.container.maxPerMinute", "10000", positive).apache(BareProperty);
        /// Age at which a container that never had a child is deleted, in ms. 0 means never.
        container_never_used_ms: i64 = key("znode.container.maxNeverUsedIntervalMs", "0", natural).apache(BareProperty);

        in "authentication"
        /// If exactly `yes`, all ACL checks are disabled.
        skip_acl: bool = key("skipACL", "no", |v| exactly(v, "yes")).must_match(Safeguard);
        /// Checks the ACL of a write locally, before forwarding it to the leader.
        eager_acl_check: bool = key("enableEagerACLCheck", "false", flag);
        /// Enables the `digest` scheme.
        digest_auth: bool = key("DigestAuthenticationProvider.enabled", "true", flag).must_match(Admission);
        /// Hash algorithm of the `digest` scheme.
        digest_algorithm: DigestAlgorithm = key("DigestAuthenticationProvider.digestAlg", "SHA1", hash::algorithm).must_match(Admission);
        /// Credentials of the superuser: `super:` followed by the hash.
        super_digest: Option<String> =
            optional(SharedSettings::SUPER_DIGEST, "", client_name::super_digest).protection(Password).secret().must_match(Fingerprint(whole));
        /// `x509` ID of the superuser. An empty value matches nobody.
        x509_super: Option<String> =
            unset("X509AuthenticationProvider.superUser", "", client_name::x509_super).protection(Operators).must_match(Fingerprint(whole));
        /// What keeps applications apart.
        applications: ApplicationConfig = section();
        /// Class name of one of Apache's providers for digest, ip, x509, sasl, ensemble or key. ACLs with the `sasl` scheme
        /// require the SASL provider.
        provided_schemes: BTreeSet<&'static str> = no_key().and("authProvider.N", "", sasl::add_provider);
        /// Comma-separated names that clients may present with the `ensemble` scheme.
        ensemble_names: Option<Vec<String>> = optional("ensembleAuthName", "any name", |v| Ok(list(v.text)));
        /// Rejects all requests from clients that have not authenticated with one of `enforce.auth.schemes`.
        enforce_auth: bool = key("enforce.auth.enabled", "false", flag).must_match(Admission);
        /// List of the schemes that satisfy `enforce.auth.enabled`.
        enforce_auth_schemes: Vec<String> =
            unset("enforce.auth.schemes", "", |v| Ok(names(v, str::to_ascii_lowercase))).must_match(Admission);
        /// SASL settings.
        sasl: SaslConfig = section();
        /// Settings for Kerberos.
        kerberos: KerberosConfig = section();
        /// TLS settings, except those for metrics.
        tls: TlsConfig = section();

        in "admin"
        /// List of the four-letter words that are allowed besides `srvr` and `info`. `*` allows all.
        words: Vec<String> = key("4lw.commands.whitelist", "srvr", admin::four_letter_words).shared();
        /// `mntr` and `dirs` respond as [ClickHouse expects](../operator-guide/clickhouse.md#the-table-systemzookeeper_info).
        has_keeper_format: bool = key("4lw.keeperFormat", "false", flag).zkd().reloadable();
        /// The admin server.
        admin: AdminConfig = section();
        /// The endpoint for Prometheus.
        prometheus: PrometheusConfig = section();

        in "metrics"
        /// Enables the audit log: one line for every change that a client requests, and for operators' actions.
        audit: bool = key("audit.enable", "false", flag).shared().must_match(Safeguard);
        /// Only Apache's `Slf4jAuditLogger` is valid, because zkd cannot run Java classes.
        audit_class: () = unset("audit.impl.class", "", audit_class);
        /// Which shared settings apply.
        sharing: SharingConfig = section();

        /// Members that a reconfiguration has proposed, and that are not known to be committed; see [`Config::merge_proposed`].
        proposed: Option<DynamicConfig> = no_key();
        /// The id of this server from the file `myid`; see [`Config::set_my_id`].
        my_id: Option<Sid> = no_key();
        /// This server's own `server.N` entry, if it is not in `members`; see [`Config::find_own_server_entry`].
        own_server_entry: Option<ServerSpec> = no_key();
        /// Whether this server observes even when it has adopted a configuration that does not list it.
        is_guest: bool = no_key();
        /// The configuration file, if the server may replace its `server.N` entries after a reconfiguration.
        file: Option<PathBuf> = no_key();
        /// Messages for the log. Parsing happens before logging is set up.
        notes: Vec<ConfigNote> = no_key();
        /// The text of the configuration file without secrets, for the admin server.
        shown_text: String = no_key();
        /// The settings that are Java system properties in Apache ZooKeeper, by property name, without secrets.
        properties: BTreeMap<String, String> = no_key();
        /// All settings as texts.
        written: WrittenSettings = no_key();
    }

    /// Which shared settings a server applies.
    struct SharingConfig {
        in "sharing"
        /// Applies the values of [`zkd config set`](../operator-guide/shared-settings.md). It cannot be combined with `skipACL=yes`.
        is_enabled: bool = key("sharedSettings", "false", flag).zkd().reloadable().must_match(Value);
        /// List of the keys for which this server keeps its own value. A final `*` matches every ending.
        ignored: Vec<String> = unset("sharedSettings.ignore", "", shared::ignored_keys).zkd().reloadable();
    }

    /// Settings that only an ensemble uses: elections, synchronisation of learners, observers.
    struct QuorumConfig {
        in "membership"
        /// `participant` or `observer`. The role in the `server.N` entry takes precedence.
        peer_role: Option<ServerRole> = optional("peerType", "from `server.N`", quorum::role).file_only();
        /// File that lets one of two participants [serve alone](../operator-guide/membership.md#two-servers-and-an-oracle).
        oracle: Option<PathBuf> = unset("oraclePath", "", |v| unless_empty(v, file)).file_only();
        /// If exactly `no`, the leader accepts no client connections.
        leader_serves: bool = key("leaderServes", "yes", |v| exactly(v, "no"));
        /// The leader [hands over to a voter with a higher priority](../operator-guide/operations.md#keep-the-leader-at-a-preferred-site).
        leader_priority: u32 = key("leaderPriority", "0", |v| number(v, 0..=1000)).zkd().reloadable();
        /// Keeps empty servers from [bootstrapping a second ensemble](../operator-guide/certificates.md#an-ensemble-is-bootstrapped-once). It needs
        /// `reconfigEnabled=true`; set both on all members.
        bootstraps_once: bool = key("bootstrapOnce", "false", flag).zkd();
        /// Read-only mode: a server without a quorum serves reads to clients that opt in.
        read_only_mode: bool = key("readonlymode.enabled", "false", flag).apache(BareProperty);
        /// Enables local sessions, which are cheaper but cannot move to another server.
        local_sessions: bool = key("localSessionsEnabled", "false", flag).file_only().must_match(Value);
        /// Upgrades a local session to a global one when it creates its first ephemeral znode.
        local_sessions_upgrade: bool = key("localSessionsUpgradingEnabled", "false", flag).file_only();

        in "timeouts"
        /// Time in ticks that a learner has to connect to the leader. Also the longest that it may be silent during its initial sync.
        init_limit: u32 = unset("initLimit", "required", |v| limit(v).map(Option::unwrap_or_default)).file_only().must_match(Value);
        /// How far a learner may lag, in ticks, before the leader disconnects it. Also the longest that a server without a leader
        /// keeps client connections open.
        sync_limit: u32 = unset("syncLimit", "required", |v| limit(v).map(Option::unwrap_or_default)).file_only().must_match(Value);
        /// [How long a zkd leader or its quorum may be silent](../operator-guide/operations.md#choose-the-failure-detection-timeout) before an
        /// election, in ms. At least 50; `syncLimit` applies if it is shorter.
        peer_timeout_ms: u64 = key("peerTimeoutMs", "1500", |v| number(v, 50..=I32_MAX)).zkd().must_match(Value);
        /// With three voters, [a write at a follower takes one round trip](../internals/replication.md#early-commit) instead of two. A read at
        /// the leader without `sync` may then miss a write that was just acknowledged. The leader's value applies.
        commits_early: bool = key("earlyCommit", "false", flag).zkd();
        /// Keeps [clients connected during a change of leader](../application-guide/client-behaviour.md#a-change-of-leader).
        keeps_connections: bool = key("keepClientConnections", "true", flag).zkd();
        /// Timeout for connecting to the leader, and for SASL authentication there, in ticks.
        connect_limit: Option<u32> = unset("connectToLearnerMasterLimit", "`initLimit`", limit).file_only();
        /// Delay between attempts to connect to the leader, in ms.
        connect_retry_ms: u64 = key("leaderConnectDelayDuringRetryMs", "100", natural);
        /// Binds the quorum and election ports to all addresses, instead of the one in the `server.N` entry.
        listen_on_all: bool = key("quorumListenOnAllIPs", "false", flag).file_only();
        /// Allows several addresses in a `server.N` entry, separated by `|`.
        multi_address: bool = key("multiAddress.enabled", "false", flag).apache(File(Some("zookeeper.multiAddress.enabled")));
        /// Enables TCP keepalive between servers. Election connections always have it.
        keep_alive: bool = key("tcpKeepAlive", "false", flag);
        /// Election algorithm. The only valid value is 3.
        election_algorithm: () = key("electionAlg", "3", quorum::election_algorithm).file_only();
        /// Number of attempts to bind the election port. 0 means unlimited.
        election_bind_tries: Option<u32> = key("electionPortBindRetry", "3", quorum::bind_tries);
        /// Timeout for connecting to another server's election port, in ms.
        election_connect_ms: u64 = key("cnxTimeout", "5000", positive);
        /// Timeout for the first message and for SASL authentication on an election connection, in ms.
        election_greeting_ms: Option<u64> = unset("quorumCnxnTimeoutMs", "`syncLimit` ticks", limit);
        /// Initial delay before a vote without a response is sent again, in ms.
        notification_min_ms: u64 = key("fastleader.minNotificationInterval", "200", positive);
        /// Maximum delay before a vote is sent again, in ms. Apache's default is 60000.
        notification_max_ms: u64 = key("fastleader.maxNotificationInterval", "1000", positive);
        /// Not needed: a zkd leader gives up as soon as it cannot reach a quorum.
        epoch_wait: () = key("leader.maxTimeToWaitForEpoch", "-1", |v| integer::<i64>(v).map(drop)).or("maxTimeToWaitForEpoch");
        /// The `ack_latency` metric samples one in this many transactions. 0 disables it.
        ack_latency_every: u64 = key("leader.ackLoggingFrequency", "1000", |v| at_least(v, 0));

        in "syncing"
        /// Number of transactions kept for learners that reconnect, within [a memory limit](limits.md#how-memory-is-divided). The minimum is 500.
        commit_log_count: usize = key("commitLogCount", "500", |v| at_least(v, 500));
        /// A learner catches up from the log files if it lacks at most this fraction of the snapshot's size. That threshold is
        /// kept between 4 and 128 MiB, unlike in Apache. -1 means never.
        log_sync_factor: Option<f64> = key("snapshotSizeFactor", "0.33", quorum::log_sync_factor);
        /// Always sends a snapshot to a learner that reconnects.
        force_snapshot_sync: bool = key("forceSnapshotSync", "false", flag);
        /// Observers are turned away while this many learners are receiving a snapshot. Followers are never turned away.
        snap_syncs_max: usize = key("leader.maxConcurrentSnapSyncs", "10", positive).or("maxConcurrentSnapSyncs");
        /// Observers are turned away while this many learners are catching up from the log files.
        diff_syncs_max: usize = key("leader.maxConcurrentDiffSyncs", "100", positive).or("maxConcurrentDiffSyncs");

        in "observers"
        /// Port on which followers serve observers, to take load off the leader. Use the same port on all servers.
        observer_master_port: Option<u16> = unset("observerMasterPort", "", quorum::master_port).file_only();
        /// Whether an observer writes its log and snapshots to disk.
        observer_writes: bool =
            key("syncEnabled", "true", flag).or("observer.syncEnabled").apache(File(Some("zookeeper.observer.syncEnabled")));
        /// Delay before an observer reconnects, in ms. Its clients' requests wait during that time.
        observer_reconnect_ms: u64 = key("observer.reconnectDelayMs", "0", natural);
        /// Maximum random delay added to `observer.reconnectDelayMs`, in ms.
        observer_election_ms: u64 = key("observer.election.DelayMs", "200", natural);
    }

    /// The settings that limit memory.
    struct MemoryConfig {
        in "clients"
        /// [Memory that the server may use](../operator-guide/overload.md#memory): a size of at least `32M`.
        memory_bytes_max: Option<u64> = key("memoryMaxBytes", "auto", memory::memory_limit).zkd();
        /// [The data limit](../operator-guide/overload.md#the-data-limit): a size of at least `64K`, or `off`.
        data: DataLimitSetting = key("dataMaxBytes", "auto", memory::data_limit).zkd().shared();
        /// Maximum total size of [unread responses and watch events](../operator-guide/overload.md#slow-readers).
        unread_bytes_max: Option<u64> =
            optional("unreadAnswersMaxBytes", "a share of the memory", |v| total_size(v, i64::MAX)).zkd().shared();
        /// Maximum number of operations in a multiRead. 0 leaves only [zkd's own limit](limits.md).
        multi_read_ops_max: Option<usize> = key("multiRead.maxOps", "0", limit);
        /// Maximum size of the data and names in the response to a multiRead, in bytes. 0 leaves only zkd's own limit.
        multi_read_bytes_max: Option<usize> = key("multiRead.maxResponseBytes", "0", limit);
        /// Maximum number of paths that a session watches on one connection. 0 means unlimited.
        session_watches_max: Option<usize> = key("maxWatchesPerSession", "0", limit).zkd().shared();
        /// Maximum number of ephemeral znodes of one session. 0 means unlimited. The leader's value applies.
        session_ephemerals_max: Option<usize> = key("maxEphemeralsPerSession", "0", limit).zkd().shared().must_match(Limit);
        /// [The error at a limit](../operator-guide/overload.md#the-error-code): `BadArguments` or `QuotaExceeded`.
        error_code: LimitErrorCode = key("limitErrorCode", "BadArguments", memory::error_code).zkd().shared().must_match(Value);
    }

    /// Limits on new connections and on requests.
    struct ThrottleConfig {
        in "throttling"
        /// Maximum number of outstanding requests. At the limit, requests [wait](../operator-guide/overload.md#waiting). 0 means unlimited.
        requests_max: i64 = key("request_throttle_max_requests", "0", integer).misspelt("requestThrottleLimit").shared();
        /// `request_throttle_wait_count` grows by one for each such time that a throttled request waits, in ms.
        stall_ms: u64 = key("request_throttle_stall_time", "100", positive).misspelt("requestThrottleStallTime").shared();
        /// Closes the connection of a stale request, as defined by the next two settings.
        drop_stale: bool = key("request_throttle_drop_stale", "true", flag).misspelt("requestThrottleDropStale").shared();
        /// A request is stale if its connection has closed.
        stale_connection: bool = key("request_stale_connection_check", "true", flag).misspelt("requestStaleConnectionCheck").shared();
        /// A request is stale if it is older than the session timeout.
        stale_latency: bool = key("request_stale_latency_check", "false", flag).misspelt("requestStaleLatencyCheck").shared();
        /// Requests that wait longer than this for `request_throttle_max_requests`, in ms, fail with ThrottledOp (-127). 0 means never.
        op_wait_max_ms: Option<u64> = key("throttled_op_wait_time", "0", limit).misspelt("throttledOpWaitTime").shared();
        /// Size of the token bucket that limits the rate of new sessions. Connections above the rate are closed. 0 means unlimited.
        tokens: u32 = key("connection_throttle_tokens", "0", natural).misspelt("connectionMaxTokens").shared();
        /// Refill interval of the bucket, in ms.
        fill_ms: u64 = key("connection_throttle_fill_time", "1", positive).misspelt("connectionTokenFillTime").shared();
        /// Number of tokens that each refill adds.
        fill_count: u32 = key("connection_throttle_fill_count", "1", natural).misspelt("connectionTokenFillCount").shared();
        /// Interval between adjustments of the probability that a new connection is dropped, in ms. -1 means never.
        freeze_ms: Option<u64> = key("connection_throttle_freeze_time", "-1", unless_negative).misspelt("connectionFreezeTime").shared();
        /// The drop probability rises by this much while the bucket is empty.
        drop_increase: f64 = key("connection_throttle_drop_increase", "0.02", fraction).misspelt("connectionDropIncrease").shared();
        /// The drop probability falls by this much while the bucket is nearly full.
        drop_decrease: f64 = key("connection_throttle_drop_decrease", "0.002", fraction).misspelt("connectionDropDecrease").shared();
        /// The fraction of the tokens that may be missing from a nearly full bucket.
        decrease_ratio: f64 = key("connection_throttle_decrease_ratio", "0", fraction).misspelt("connectionDecreaseRatio").shared();
        /// Charges a different number of tokens for each kind of session.
        weighted: bool = key("connection_throttle_weight_enabled", "false", flag).shared();
        /// Tokens charged for a new global session.
        global_weight: i32 = key("connection_throttle_global_session_weight", "3", integer).shared();
        /// Tokens charged for a new local session.
        local_weight: i32 = key("connection_throttle_local_session_weight", "1", integer).shared();
        /// Tokens charged for a reconnection.
        renew_weight: i32 = key("connection_throttle_renew_session_weight", "2", integer).shared();
    }

    /// The settings that keep applications apart (docs/operator-guide/confinement.md).
    struct ApplicationConfig {
        in "authentication"
        /// `x509` IDs of further superusers. Its one `*` matches letters, digits and `._@-`.
        super_pattern: Option<(String, String)> = optional("X509AuthenticationProvider.superUserPattern", "", client_name::super_pattern)
            .zkd().protection(Operators).must_match(Fingerprint(whole));
        /// [Confines an application](../operator-guide/confinement.md): `path=/a read=/b MODE for SCHEME:ID`. MODE is `enforce` (the default),
        /// `report` or `removed`. Write a space in a path as `%20`.
        rules: BTreeMap<String, AppRule> = named("appRule.NAME", AppRule::read).zkd().protection(Rules).secret();
        /// `TIME for x509:ID` refuses that client's certificates whose validity begins at or before TIME.
        revoked: BTreeMap<String, RevokedIdentity> = named("revokedClient.NAME", RevokedIdentity::parse).zkd().protection(Revocations);
        /// Only operators can change quotas and the ACLs of `/` and of the system's znodes.
        protects_root: bool = key("protectQuotasAndRoot", "false", flag).zkd().protection(Quotas).must_match(Value);
        /// [Secrets for the passwords of sessions](../operator-guide/security.md#session-passwords), of at least 32 characters,
        /// separated by commas. `none` stands for Apache's passwords, and `default` for what applies without this key: the secret that zkd
        /// generates for a new database, or else Apache's passwords.
        session_secrets: Vec<applications::SessionSecret> = unset("sessionSecret", "", applications::session_secrets)
            .zkd().protection(SessionSecret).secret().must_match(Fingerprint(comparison::session_secrets));
    }

    /// SASL settings, and the credentials from the JAAS configuration.
    struct SaslConfig {
        in "sasl"
        /// [Path or `file:` URL](kerberos-support.md#how-zkd-reads-keytabs-and-the-jaas-configuration) of the JAAS configuration.
        file: Option<PathBuf> = optional(sasl::JAAS_FILE, "", sasl::java_file).apache(BareProperty).reloadable();
        /// JAAS section used to authenticate clients.
        section: String = key("sasl.serverconfig", "Server", sasl::section_name).reloadable();
        /// The credentials that clients may use; `None` if that section is missing.
        logins: Option<AcceptedLogins> = no_key();
        /// Rejects all requests from clients that have not authenticated with SASL.
        required: bool = key("sessionRequireClientSASLAuth", "false", flag).must_match(Admission);
        /// Keeps a connection open, unauthenticated, after SASL authentication fails.
        allow_failed: bool = key("allowSaslFailedClients", "false", flag).must_match(Admission);
        /// A SASL user with superuser rights. Each user needs a key of its own.
        super_users: BTreeMap<String, String> =
            named("superUser", client_name::sasl_super).or("superUser.N").protection(Operators).must_match(Fingerprint(whole));
        /// Password of the SASL user `super`. It overrides the one in the JAAS configuration.
        super_password: Option<Secret> =
            optional("SASLAuthenticationProvider.superPassword", "", password).reloadable().secret().must_match(Fingerprint(whole));
        /// An ACL ID that matches every SASL user.
        any_user_id: Option<String> = optional("letAnySaslUserDoX", "", text);
        /// SASL between servers.
        quorum: QuorumSaslConfig = section();
    }

    /// Authentication between servers.
    struct QuorumSaslConfig {
        in "quorum authentication"
        /// Accepts SASL authentication from other servers.
        enabled: bool = key("quorum.auth.enableSasl", "false", flag).file_only();
        /// Authenticates this server when it connects to another server.
        learner_required: bool = key("quorum.auth.learnerRequireSasl", "false", flag).file_only();
        /// Rejects servers that do not authenticate.
        server_required: bool = key("quorum.auth.serverRequireSasl", "false", flag).file_only().must_match(Admission);
        /// JAAS section for outgoing connections.
        learner_section: String = key("quorum.auth.learner.saslLoginContext", "QuorumLearner", sasl::section_name).file_only();
        /// The login from that section.
        own: Option<OwnLogin> = no_key();
        /// JAAS section for incoming connections.
        server_section: String = key("quorum.auth.server.saslLoginContext", "QuorumServer", sasl::section_name).file_only();
        /// The logins from that section.
        accepted: Option<AcceptedLogins> = no_key();
    }

    /// Settings for Kerberos.
    struct KerberosConfig {
        in "sasl"
        /// Kerberos configuration file.
        file: Option<PathBuf> =
            optional("java.security.krb5.conf", "`KRB5_CONFIG`, or `/etc/krb5.conf`", sasl::java_file).apache(BareProperty);
        /// Default realm, instead of the one in `krb5.conf`. Requires `java.security.krb5.kdc`.
        realm: Option<String> = unset("java.security.krb5.realm", "", |v| unless_empty(v, text)).apache(BareProperty);
        /// The KDCs of `java.security.krb5.realm`, separated by colons.
        kdcs: Option<String> = unset("java.security.krb5.kdc", "", |v| unless_empty(v, text)).apache(BareProperty);
        /// Rules that [map principals to user names](../operator-guide/kerberos.md).
        name_rules: NameRules = key("security.auth_to_local", "DEFAULT", |v| NameRules::parse(v.text));
        /// Removes the host from the name that is matched against ACLs.
        remove_host: bool = key("kerberos.removeHostFromPrincipal", "false", kerberos::exact_flag);
        /// Removes the realm from the name that is matched against ACLs.
        remove_realm: bool = key("kerberos.removeRealmFromPrincipal", "false", kerberos::exact_flag);
        /// Must not be true, because zkd does no reverse DNS lookups for Kerberos.
        canonicalizes_hosts: () = key("kerberos.canonicalizeHostNames", "false", kerberos::no_reverse_lookups);

        in "quorum authentication"
        /// Service principal of the other servers. `_HOST` is replaced by each server's host name.
        quorum_service: String = key("quorum.auth.kerberos.servicePrincipal", "zkquorum/localhost", kerberos::service).file_only();
    }

    /// All TLS settings except those for metrics.
    struct TlsConfig {
        in "tls"
        /// Port for TLS client connections, in addition to `clientPort` or instead of it.
        client_port: Option<u16> = optional("secureClientPort", "from `server.N`", port).file_only();
        /// Address that `secureClientPort` binds to.
        client_host: Option<String> =
            optional("secureClientPortAddress", "all addresses", |v| Ok(host(v)?.unwrap_or_else(|| "0.0.0.0".to_owned()))).file_only();
        /// Whether `client_port` and `client_host` come from this server's `server.N` entry.
        is_port_from_entry: bool = no_key();
        /// Accepts both TLS and plaintext on `clientPort`.
        client_unification: bool = key("client.portUnification", "false", flag);
        /// Reloads the `ssl.*` key stores and trust stores when they change.
        client_reload: bool = key("client.certReload", "false", flag);
        /// Uses TLS between servers.
        quorum: bool = key("sslQuorum", "false", flag).file_only();
        /// Accepts both TLS and plaintext from other servers, so that TLS can be enabled with a rolling restart.
        quorum_unification: bool = key("portUnification", "false", flag).file_only();
        /// Reloads the `ssl.quorum.*` key stores and trust stores when they change.
        quorum_reload: bool = key("sslQuorumReloadCertFiles", "false", flag).file_only();
        /// If false, members also verify each other's host names on ports whose certificate is not that of `sslQuorum`.
        fips: bool = key("fips-mode", "true", flag);
        /// TLS for clients.
        client: TlsSettings = prefixed("ssl.", |_| true);
        /// TLS between servers, and for the admin server.
        quorum_settings: TlsSettings = prefixed("ssl.quorum.", |name| name != "clientIdentity");
    }

    /// The settings with the prefix `ssl.`, `ssl.quorum.` or `metricsProvider.ssl.`.
    struct TlsSettings {
        in "tls"
        /// Key store with this server's private key and certificate chain: [JKS, PKCS#12 or PEM](key-stores.md). TLS requires it.
        key_store: StoreConfig = prefixed("keyStore.", |_| true);
        /// Trust store with the certificates of the trusted CAs. It is required between servers, and unless `ssl.clientAuth=none`.
        trust_store: StoreConfig = prefixed("trustStore.", |_| true);
        /// Key store [for outgoing connections](key-stores.md#separate-stores-for-each-direction), instead of `ssl.keyStore`.
        client_key_store: StoreConfig = prefixed("client.keyStore.", |_| true);
        /// Trust store [for incoming connections](key-stores.md#separate-stores-for-each-direction), instead of `ssl.trustStore`.
        server_trust_store: StoreConfig = prefixed("server.trustStore.", |_| true);
        /// Whether clients must present a certificate (mutual TLS): `need`, `want` or `none`.
        client_auth: ClientAuth = key("clientAuth", "need", tls::client_auth).must_match(Admission);
        /// [Which name in a client's certificate is its `x509` ID](certificate-checks.md#identify-clients-by-a-uri-or-a-dns-name):
        /// `subject`, `uri` or `dns`. There is no such key with `ssl.quorum.`.
        client_identity: ClientIdentity = key("clientIdentity", "subject", ClientIdentity::parse).zkd().must_match(Value);
        /// Protocol version, unless `ssl.enabledProtocols` is set: `TLSv1.3` or `TLSv1.2`.
        protocol: Option<TlsVersion> = optional("protocol", "both", tls::protocol);
        /// List of protocol versions.
        enabled_protocols: Option<Vec<TlsVersion>> = optional("enabledProtocols", "`ssl.protocol`", tls::versions);
        /// List of cipher suites, by their Java names. GCM and ChaCha20 suites with forward secrecy are supported.
        cipher_suites: Option<Vec<String>> = optional("ciphersuites", "all supported", tls::cipher_suites);
        /// Verifies the host name of a server that this server connects to.
        verify_hosts: bool = key("hostnameVerification", "true", flag);
        /// Verifies that the certificate of a connecting peer matches its address. Requires `ssl.hostnameVerification`.
        verify_client_hosts: Option<bool> = optional("clientHostnameVerification", "false; true between servers", flag);
        /// Rejects certificates that are on their CA's [certificate revocation list](../operator-guide/security.md#reject-revoked-certificates).
        crl: bool = key("crl", "false", flag);
        /// Rejects revoked certificates, asking the CA's OCSP responder before using its revocation list.
        ocsp: bool = key("ocsp", "false", flag);
        /// With port unification, how long to wait for the first byte that tells TLS from plaintext, in ms.
        detection_ms: u64 = key("handshakeDetectionTimeoutMillis", "5000", |v| Ok(limit(v)?.unwrap_or(5000)));
        /// Authentication provider for TLS clients. The only valid value is `x509`.
        provider: () = key("authProvider", "x509", |v| only(v, &["x509"], "x509; zkd cannot run Java classes"));
        /// Only with `ssl.quorum.`: [whether a server that is not a member can connect](../operator-guide/security.md#which-servers-can-connect) with a
        /// certificate for its host name.
        reverse_lookups: Option<bool> = optional("allowReverseDnsLookup", "forward lookups only", tls::reverse_lookups);
        /// These configure Java, and have no effect.
        java: () = no_key().and("context.supplier.class", "", tls::for_java).and("sslProvider", "", tls::for_java);
    }

    /// A key store or a trust store.
    struct StoreConfig {
        /// The file. The manual shows the description of the store.
        location: Option<ConfiguredFile> = unset("location", "", tls::store_file);
        in "tls"
        /// Password of the store.
        password: Secret = unset("password", "", password).secret();
        /// File that contains the password of the store.
        password_file: Option<ConfiguredFile> = unset("passwordPath", "", tls::optional_file);
        /// Format of the store: `JKS`, `PKCS12` or `PEM`.
        kind: Option<StoreType> = unset("type", "from the contents", tls::store_type);
        /// The tools' option `--key`: a PEM file with the private key.
        key_file: Option<ConfiguredFile> = no_key();
    }

    /// Settings of the admin server.
    struct AdminConfig {
        in "admin"
        /// Enables the HTTP admin server.
        enabled: bool = key("admin.enableServer", "true", flag);
        /// Address of the admin server.
        host: Option<String> = unset("admin.serverAddress", "all addresses", host);
        /// Port of the admin server. 0 means any free port.
        port: u16 = key("admin.serverPort", "8080", port);
        /// URL prefix of the admin commands.
        command_url: String = key("admin.commandURL", "/commands", admin::url);
        /// Time after which an idle HTTP connection is closed, in ms.
        idle_ms: u64 = key("admin.idleTimeout", "30000", positive);
        /// Accepts both HTTP and HTTPS. HTTPS uses the `ssl.quorum.*` stores.
        port_unification: bool = key("admin.portUnification", "false", flag);
        /// Accepts only HTTPS.
        force_https: bool = key("admin.forceHttps", "false", flag);
        /// Requires a client certificate for HTTPS.
        needs_certificates: bool = key("admin.needClientAuth", "false", flag);
        /// Enables the `snapshot` command.
        snapshot: bool = key("admin.snapshot.enabled", "true", flag);
        /// Enables the `restore` command.
        restore: bool = key("admin.restore.enabled", "true", flag);
        /// Each of `snapshot` and `restore` may succeed once per interval. As in Apache, the value is in ms for `restore` but in
        /// µs for `snapshot`.
        interval_ms: u64 = key("admin.rateLimiterIntervalInMS", "300000", natural);
        /// Gives callers [the rights from the ACL of `/`](../operator-guide/security.md#rights-from-the-acl-of-the-root-znode)
        /// as Apache does, even without credentials that this server knows.
        allow_anonymous: bool = key("admin.backup.allowAnonymous", "false", flag).zkd();
        /// The [operators](../operator-guide/security.md#operator-rights) besides the superuser: `digest:USER:HASH`, `x509:SUBJECT` and
        /// `ip:NETWORK`, separated by commas.
        operators: Vec<(String, String)> = unset("admin.operators", "", client_name::operators)
            .zkd().protection(Operators).secret().must_match(Fingerprint(comparison::operators));
        /// Makes everyone an operator who has all permissions on `/`, and a trusted certificate or a password in that ACL.
        operators_by_root_acl: bool = key("admin.operatorsByRootAcl", "false", flag).zkd();
        /// Takes the caller's address from the `X-Forwarded-For` header of a [reverse proxy](admin-api.md#authentication-and-authorization).
        uses_forwarded_for: bool = key("IPAuthenticationProvider.usexforwardedfor", "false", flag);
        /// Mode of the [web console](../operator-guide/console.md) at `/`: `off`, `read` or `write`.
        console: ConsoleAccess = key("admin.console", "read", admin::console).zkd();
    }

    /// The HTTP server from which Prometheus reads metrics.
    struct PrometheusConfig {
        in "metrics"
        /// Set it to `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` to serve `/metrics` on a port of its own too.
        enabled: bool = unset("metricsProvider.className", "", prometheus::is_prometheus).file_only();
        /// Address for `/metrics`.
        host: Option<String> = unset("metricsProvider.httpHost", "all addresses", host).file_only();
        /// HTTP port for `/metrics`. -1 means none.
        http_port: Option<i32> =
            optional("metricsProvider.httpPort", "7000, unless there is an HTTPS port", |v| number(v, -1..=65_535)).file_only();
        /// HTTPS port for `/metrics`. -1 means none. If it equals the HTTP port, that port accepts both protocols.
        https_port: i32 = key("metricsProvider.httpsPort", "-1", |v| number(v, -1..=65_535)).file_only();
        /// TLS for the HTTPS port.
        tls: TlsSettings = prefixed("metricsProvider.ssl.", prometheus::has_tls_key).file_only();
        /// Requires a client certificate from Prometheus, and therefore a trust store.
        need_client_auth: bool = key("metricsProvider.ssl.need.client.auth", "true", flag).file_only();
        /// If a client certificate is not required, asks for an optional one.
        want_client_auth: bool = key("metricsProvider.ssl.want.client.auth", "true", flag).file_only();
        /// Exports the `process_*` metrics.
        process: bool = key("metricsProvider.exportJvmInfo", "true", flag).file_only();
    }
}
