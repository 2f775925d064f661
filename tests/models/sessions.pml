/* Rules C2 to C4 and C7 of docs/internals/replication.md for one session. Its client moves between a zkd follower, which has leases, an
   Apache member, which has none, and a second zkd server, where it only reads. scripts/check-models runs the searches below.

   Leaders run zkd, and there is any number of elections. An election is one step, in which the next leader claims and establishes
   its epoch; establishment.pml shows that it has every committed txn. The deposed leader does not notice at once. Any connection
   may break at any time without either end being told. Time is discrete, and all timers count down to 0.

   Assumptions: clocks run at the same rate, also in a process that is stopped. No packet keeps a connection between servers alive
   if it was sent more than DELAY ago. A response reaches the client at once or never.

   Invariants:
     one_holder      no ping is answered after the session has expired, when a rival may have taken its lock
     no_late_write   a write on an abandoned connection takes no effect after a request has been answered on a later connection
     expires         a dead client's session expires within EXPIRY_MAX of the last election, with the Apache member down for good

   Left out: Apache leaders, the second server's lease, observer masters, changes of the session timeout, watches, and
   slow responses to writes.

   Searches that must pass:
     pass  CORRECT                                        the rules as they are

   Planted faults, each with the invariant that it must break:
     fail  NO_C7                one_holder       a leader assumes that every member has leases: two lock holders
     fail  NOT_INHERITED        one_holder       a new leader does not wait for the members in its predecessor's set
     fail  NOT_PASSED_ON        one_holder       it waits for them, but leaves them out of the set that it sends to its followers
     fail  EARLY_REVALIDATE     one_holder       a REVALIDATE is answered before a quorum has stored the set
     fail  ONE_SYNC_LIMIT       one_holder       a new leader waits for one syncLimit only
     fail  NO_MARGIN            one_holder       a leader waits for exactly syncLimit after it has closed the connection
     fail  PAUSE_NOT_COUNTED    one_holder       a deposed leader does not count the time for which its process was stopped
     fail  EARLY_PING           one_holder       the answer to any PING shows that the client has left
     fail  SLOW_REVALIDATE      one_holder       two thirds of the timeout after the answer to its REVALIDATE, a client has left
     fail  BY_OWNER             one_holder       a leader waits for the Apache member only while that is the session's owner
     fail  OWNER_ENDS_WAIT      one_holder       a new leader does not wait if the session has an owner in its epoch
     fail  NO_QUORUM            one_holder       a leader renews a lease without a quorum's confirmation
     fail  NO_CLAIM             no_late_write    a sync is answered without a claim in the log
     fail  READ_BEFORE_CLAIM    no_late_write    a zkd server answers a read before the claim of its connection is committed
     fail  NO_OWNER_CHECK       no_late_write    the leader accepts a write from a server that is not the session's owner
     fail  WAITS_FOR_EVER       expires          a new leader waits until the Apache member has connected
     fail  NEVER_CLOSES         expires          a leader keeps the connection of a silent member
*/
#define TIMEOUT    3                            /* of the session */
#define GIVE_UP    2                            /* two thirds of it: the client leaves a server that does not respond */
#ifndef SYNC_LIMIT
#define SYNC_LIMIT 4
#endif
#define DELAY      1
#define TICK       (2 * DELAY)
#define EXPIRY_MAX (2 * SYNC_LIMIT + TICK)

mtype = { nobody, zkd, second, apache, current, deposed, closed, REVALIDATE, PING, TOUCHED, UNTOUCHED };
/* What the answer to a PING shows: nothing, or that the client has left. */
mtype = { nothing, has_left };

/* The client. */
mtype server = nobody;          /* where its connection is */
bool connected;                 /* whether that server has accepted the session */
byte read_timer;                /* until it gives up the connection */

/* The zkd follower. */
bool resumed = true;            /* whether it serves in the current epoch (C3) */
bool open;                      /* whether it has a connection of the session, which the client may have abandoned */
bool reconnecting;              /* whether its REVALIDATE is on the way to the leader */
bool writing;                   /* whether the connection has a write without a txn */
byte lease;
byte unreported;                /* the lease that the last request will give when a leader has heard of it */

/* The second zkd server. */
bool awaits_claim;              /* whether the claim of its connection is not committed yet */

/* The Apache member. */
mtype link = nobody;            /* its leader: `current`, `deposed`, or one that has `closed` the connection unnoticed */
byte serves;                    /* unless the link is `current`: until it has had no packet for syncLimit, at the latest */
bool touched;                   /* whether its next answer to a PING names the session */
bool revalidating;
chan to_apache = [2] of { mtype };
chan from_apache = [2] of { mtype };

/* The current leader. */
byte deadline = TIMEOUT;
mtype owner = nobody;
bool claimed;                   /* whether the history has a claim from elsewhere since the follower's connection opened (C2) */
bool attached;                  /* whether it has a connection of the Apache member */
byte closed_wait;               /* until that member can no longer be serving on a connection that this leader has closed */
byte inherited_wait;            /* until it can no longer be serving under an earlier leader */
bool replicated;                /* whether the member is in the set, and a txn has been committed since it was added */
bool exposed;                   /* whether the client may be connected to that member under this leader */
mtype ping = nobody;            /* what the answer to the outstanding PING will show, if there is one */

/* The deposed leader that the Apache member can still reach. */
byte deposed_timer;             /* until it steps down (F1) */
bool deposed_replicated;

/* For the invariants. */
bool expired, dead;
bool overtaken;                 /* whether a request has been answered elsewhere since the follower got its write */
byte waited, silent;            /* once the client is dead: time under this leader, and on its connection to the Apache member */
bool one_holder = true, no_late_write = true, expires = true;
#ifdef ONLY                     /* a planted fault may break several invariants, and must be found by this one */
#define CHECK(invariant, condition) invariant = (condition); assert(ONLY); invariant = true
#else
#define CHECK(invariant, condition) invariant = (condition); assert(invariant)
#endif

#define MAX(a, b)   ((a) > (b) -> (a) : (b))
#define COUNT_DOWN(timer) timer = (timer > 0 -> timer - 1 : 0)

/* C7: the set of members that may be serving without leases, and whether the leader may expire the session. */
#define IN_SET      (attached || closed_wait > 0 || inherited_wait > 0 && !NOT_PASSED_ON)
#define AT_APACHE   (exposed && (owner == apache || !BY_OWNER) || inherited_wait > 0 && (owner == nobody || !OWNER_ENDS_WAIT))
#define MAY_EXPIRE  (!expired && deadline == 0 && (NO_C7 || !AT_APACHE))
#define MUST_CLOSE  (dead && attached && silent == SYNC_LIMIT && !NEVER_CLOSES)

inline hear() { deadline = TIMEOUT; if :: ping == has_left -> ping = nothing :: else fi }

inline respond() { CHECK(one_holder, !expired); read_timer = GIVE_UP }

inline disconnect_client() { server = nobody; connected = false; read_timer = 0; awaits_claim = false }

inline close_at_zkd() {
  open = false; writing = false; overtaken = false; claimed = false; lease = 0; unreported = 0;
  if :: server == zkd && connected -> disconnect_client() :: else fi
}

/* The Apache member closes the connections of all its clients when it leaves its leader. */
inline leave_leader() {
  link = nobody; serves = 0; touched = false; revalidating = false;
  do :: to_apache ? _ :: empty(to_apache) -> break od;
  do :: from_apache ? _ :: empty(from_apache) -> break od;
  if :: server == apache -> disconnect_client() :: else fi
}

inline forget_connection() { attached = false; ping = nobody; silent = 0 }

/* The deposed leader hears from its quorum for another DELAY, and then sends packets for up to syncLimit. */
inline elect(inherits) {
  if
  :: link != deposed -> deposed_timer = DELAY + SYNC_LIMIT; deposed_replicated = replicated || EARLY_REVALIDATE
  :: else
  fi;
  if :: link == current -> link = deposed; serves = deposed_timer + DELAY + SYNC_LIMIT :: else fi;
  forget_connection();
  inherited_wait = (inherits && !NOT_INHERITED -> (ONE_SYNC_LIMIT -> 1 : 2) * SYNC_LIMIT + TICK : 0);
  replicated = IN_SET;          /* the quorum that establishes the epoch has stored the set */
  closed_wait = 0; exposed = false; owner = nobody; deadline = TIMEOUT; resumed = false; reconnecting = false; waited = 0
}

active proctype client() {
  do
  :: d_step { !dead && !expired && server == nobody && !reconnecting -> server = zkd; read_timer = GIVE_UP; reconnecting = true }
  :: d_step { !dead && !expired && server == nobody && link != nobody && !revalidating ->
       server = apache; read_timer = GIVE_UP; revalidating = true; from_apache ! REVALIDATE }
  :: d_step { server != nobody -> disconnect_client() }
  /* Pings. */
  :: d_step { server == zkd && connected && lease > 0 -> respond(); unreported = TIMEOUT }          /* C4 */
  :: d_step { server == apache && connected -> respond(); touched = true }
  /* A write at the follower, and a sync at the Apache member, before which the leader logs a claim. */
  :: d_step { server == zkd && connected && !writing -> writing = true }
  :: d_step { server == apache && connected && link == current && owner == apache && !expired ->
       respond(); touched = true; claimed = open && !NO_CLAIM; overtaken = writing }
  /* The client dies, and the Apache member goes down for good. */
  :: d_step { !dead && !expired -> dead = true; disconnect_client(); leave_leader(); close_at_zkd(); reconnecting = false }
  od
}

active proctype zkd_follower() {
  do
  :: d_step { !resumed -> resumed = true; if :: claimed -> close_at_zkd() :: else fi }              /* C3 */
  /* The leader accepts a reconnection, which the client may have abandoned by now. */
  :: d_step { resumed && reconnecting && !expired ->
       close_at_zkd(); reconnecting = false; owner = zkd; hear();
       if :: server == zkd -> open = true; lease = TIMEOUT; connected = true; read_timer = GIVE_UP :: else fi }
  /* C4: the leader hears of a request, and a quorum confirms that leader. A late confirmation would only shorten the lease. */
  :: d_step { resumed && unreported > 0 && !expired -> hear(); lease = MAX(lease, unreported); unreported = 0 }
  :: d_step { NO_QUORUM && !resumed && deposed_timer > 0 && unreported > 0 -> lease = MAX(lease, unreported); unreported = 0 }
  /* The write reaches the leader. In an epoch without an owner, the first server to send one becomes the owner. */
  :: d_step { resumed && writing && !expired ->
       if
       :: owner != zkd && owner != nobody && !NO_OWNER_CHECK -> close_at_zkd()
       :: else -> CHECK(no_late_write, !overtaken); writing = false; owner = zkd; hear()
       fi }
  od
}

/* C2. A claim that an election has lost is sent again, and is refused if the session has another owner by then. */
active proctype second_server() {
  do
  :: d_step { !dead && !expired && server == nobody ->
       server = second; connected = true; read_timer = GIVE_UP; awaits_claim = true; owner = second; hear() }
  :: d_step { !expired && awaits_claim && (owner == second || owner == nobody) -> awaits_claim = false; owner = second; claimed = open }
  :: d_step { !expired && server == second && (!awaits_claim || READ_BEFORE_CLAIM) -> overtaken = writing }
  od
}

active proctype apache_member() {
  do
  /* It has accepted the current leader's epoch, so it cannot return to a deposed one. */
  :: d_step { !dead && !expired && link == nobody ->
       forget_connection(); link = current; attached = true; closed_wait = 0; inherited_wait = 0; exposed = false;
       deposed_timer = 0; deposed_replicated = false }
  :: d_step { !dead && link == nobody && deposed_timer > 0 -> link = deposed; serves = deposed_timer + DELAY + SYNC_LIMIT }
  :: d_step { link != nobody -> leave_leader() }
  :: d_step { to_apache ? [PING] -> to_apache ? _; from_apache ! (touched -> TOUCHED : UNTOUCHED); touched = false }
  /* A reconnection does not count as activity of the session, so no answer to a PING reports it. */
  :: d_step { to_apache ? [REVALIDATE] ->
       to_apache ? _; revalidating = false;
       if :: server == apache -> connected = true; read_timer = GIVE_UP :: else fi }
  od
}

active proctype leader() {
  do
  :: d_step { MAY_EXPIRE -> expired = true }
  :: d_step { !expired && IN_SET && !replicated -> replicated = true }                              /* a txn is committed */
  :: d_step { !expired && link == current && from_apache ? [REVALIDATE] && (replicated || EARLY_REVALIDATE) ->
       from_apache ? _; to_apache ! REVALIDATE; owner = apache; exposed = true; hear();
       if :: ping != nobody -> ping = nothing :: else fi }
  /* Only the PINGs whose answers matter are sent, one at a time. */
  :: d_step { !expired && link == current && ping == nobody && exposed ->
       to_apache ! PING;
       ping = (deadline == 0 || SLOW_REVALIDATE && TIMEOUT - deadline >= GIVE_UP || EARLY_PING -> has_left : nothing) }
  /* Two thirds of the timeout are not enough: the client's timer begins only when the answer to its REVALIDATE has arrived. */
  :: d_step { !expired && link == current && (from_apache ? [TOUCHED] || from_apache ? [UNTOUCHED]) ->
       if
       :: from_apache ? [TOUCHED] -> hear()
       :: from_apache ? [UNTOUCHED] && ping == has_left -> exposed = false
       :: else
       fi;
       from_apache ? _; ping = nobody }
  :: d_step { !expired && attached ->                                                               /* F1, F3, or a reset */
       if :: link == current -> link = closed; serves = DELAY + SYNC_LIMIT :: else fi;
       forget_connection(); closed_wait = SYNC_LIMIT + (NO_MARGIN -> 0 : TICK) }
  /* The next leader may have any set, or none, unless a quorum has stored that the member is in it. */
  :: d_step { !expired -> elect(true) }
  :: d_step { !expired && !replicated -> elect(false) }
  od
}

/* It can commit nothing, so it expires no session. But it answers a REVALIDATE by itself. */
active proctype deposed_leader() {
  do
  :: d_step { link == deposed && deposed_timer > 0 && from_apache ? [REVALIDATE] && deposed_replicated ->
       from_apache ? _; to_apache ! REVALIDATE }
  :: d_step { link == deposed && (from_apache ? [TOUCHED] || from_apache ? [UNTOUCHED]) -> from_apache ? _ }
  :: d_step { PAUSE_NOT_COUNTED && link == deposed && deposed_timer > 0 ->
       deposed_timer = SYNC_LIMIT; serves = deposed_timer + DELAY + SYNC_LIMIT }
  od
}

/* Once the client is dead, the leader takes its steps on time. Before that, it may be late by any amount. */
active proctype clock() {
  do
  :: d_step { !(dead && (expired || MAY_EXPIRE)) && !MUST_CLOSE ->
       COUNT_DOWN(deadline); COUNT_DOWN(lease); COUNT_DOWN(unreported);
       COUNT_DOWN(read_timer); COUNT_DOWN(serves); COUNT_DOWN(deposed_timer); COUNT_DOWN(closed_wait);
       if :: !WAITS_FOR_EVER -> COUNT_DOWN(inherited_wait) :: else fi;
       if :: read_timer == 0 -> disconnect_client() :: else fi;
       if :: link != current && serves == 0 -> leave_leader() :: else fi;
       if :: deposed_timer == 0 -> deposed_replicated = false :: else fi;
       if :: !attached && closed_wait == 0 -> exposed = false :: else fi;
       replicated = replicated && IN_SET;
       if :: dead -> waited++; silent = silent + attached; CHECK(expires, waited <= EXPIRY_MAX) :: else fi }
  od
}
