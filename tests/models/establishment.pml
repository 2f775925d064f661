/* Steps 4 to 8 of docs/internals/replication.md for three voters, with snapshots, early commits, a server that loses its data, and a
   server that runs Apache until it is migrated to zkd. scripts/check-models runs the searches that are listed below.

   Elections are arbitrary: any server may try to lead, with any epoch above its promise. Any server may crash or leave its role
   between any two writes to its disk. A learner reads its leader's variables instead of receiving packets. Between steps 4 and 6
   it has no role, because it could disconnect and connect again anyway. The invariants treat every txn as a client's write.

   Invariants:
     one_leader      at most one server claims an epoch
     one_history     no committed txn is lost, and no txn returns that an established epoch has discarded
     same_tree       a learner that acknowledges NEWLEADER has the txns that its leader has applied, and no others
     keeps_base      a server whose currentEpoch is the last established epoch has the history with which that epoch began
     progress        a learner waits only for a txn that is proposed, or for an epoch that has a quorum without it

   A server may lose its log at any time. Assumption: it loses its whole disk, with acceptedEpoch, only when the other servers have
   promised that epoch too (docs/application-guide/guarantees.md).

   Left out: changes of members, observers, purging, fuzzy snapshots, a SNAP where a DIFF is possible, and a DIFF that an Apache
   leader reads from the part of its log that is older than its snapshot.

   Searches that must pass:
     pass  ZKD_ONLY                                       three zkd servers, and a second txn in one epoch
     pass  DATA_LOSS                                      three zkd servers, of which one may lose its data
     pass  MIXED                                          server 0 runs Apache, and may be migrated
     pass  MIXED,SHORT                                    the same with only two epochs, but with second txns and a loss of data

   Planted faults, each with the invariant that it must break:
     fail  ZKD_ONLY,EARLY_PROMISE       one_leader        the leader counts its own promise before it is stored
     fail  ZKD_ONLY,EARLY_EPOCH         one_history       the leader counts its own currentEpoch before it is stored
     fail  ZKD_ONLY,REPEATED_PROMISE    one_leader        a repeated promise is counted
     fail  ZKD_ONLY,EPOCH_FIRST         keeps_base        a learner stores currentEpoch before the history
     fail  ZKD_ONLY,LOG_FIRST           one_history       the leader logs txns before it stores currentEpoch
     fail  ZKD_ONLY,EARLY_ACK           one_history       the leader counts its own txn before the flush
     fail  DATA_LOSS,LOST_COUNTS        one_history       a lost server is counted in step 5
     fail  DATA_LOSS,ANY_DISK_LOSS      one_leader        without the assumption: a promise that only one other server has is lost
     fail  ZKD_ONLY,NO_P3               one_history       a follower that rejoins drops a txn that it has committed early
     fail  MIXED,BASE_LABEL             same_tree         an Apache learner that is ahead gets a SNAP with the leader's last zxid
     fail  MIXED,OWN_LABEL              same_tree         no first txn, and that SNAP has the learner's last zxid: a write returns
     fail  MIXED,EMPTY_EPOCH_WAITS      progress          no first txn, and a learner at (x,0) waits: a quiet majority has no leader
     fail  MIXED,SECOND_SNAP_WAITS      progress          a learner that has crashed after its SNAP (e,1) waits for that txn's commit
     fail  MIXED,OPEN_INTERVAL          same_tree         the check for gaps in the log ignores a snapshot at the next txn's zxid
     fail  MIXED,NO_GAP_CHECK           same_tree         the check for gaps in the log ignores all snapshots
     fail  MIXED,SNAPSHOTS_FIRST        one_history       after a SNAP, zkd removes its newer snapshots before it cuts its log
*/
#ifndef EPOCHS
#define EPOCHS (3 - SHORT)              /* at most 4, so that a set of zxids fits in a short */
#endif
#ifndef WRITES
#define WRITES (ZKD_ONLY + 2 * SHORT)   /* how many epochs may have a second txn */
#endif
#ifndef LOSSES
#define LOSSES (DATA_LOSS + SHORT)      /* how often a server may lose its data: 0 or 1 */
#endif

#define BIT(n)          (1 << (n))
#define QUORUM(servers) (servers == 3 || servers >= 5)
#define MIN(a, b)       ((a) < (b) -> (a) : (b))

/* A zxid is a number, and logs and trees are sets of zxids. Zxid 0 stands for a history that all servers have in common. */
#define ZXID(e, counter) (3 * (e) + (counter))
#define EPOCH(z)         ((z) / 3)
#define COUNTER(z)       ((z) % 3)
#define UPTO(set, z)     ((set) & (BIT((z) + 1) - 1))
#define ABOVE(set, z)    ((set) & ~(BIT((z) + 1) - 1))

mtype = { looking, following, comparing, syncing, broadcast };

/* On disk. */
byte accepted[3], current[3];
short log[3];
short snapshot[3];              /* the txns whose effects are in the newest snapshot */
byte label[3];                  /* the zxid in the name of that snapshot */
short labels[3] = 1;            /* the zxids of all snapshots */
byte last[3];                   /* the higher of `label` and the last txn in the log: the server votes with it */
bool lost[3];
bool apache[3] = { MIXED, false, false };

/* In memory. */
mtype role[3] = looking;
byte epoch[3], counted[3];      /* of a leader: its epoch, and the servers that have completed step 4 or 6 */
short history[3];               /* of a leader: all its txns, including proposals */
byte applied[3], proposed[3];   /* of a leader: the zxid of its tree, and of its last proposal */
byte leader[3], acked[3];       /* of a follower: its leader, and its position in that leader's stream of txns */

/* Within one step. They are 0 between steps, so that they add no states. */
byte k, z, previous;
bool has_diff;
short diff;                     /* the txns of the DIFF that the learner has not logged yet */
byte target;                    /* the zxid of the SNAP */

/* For the invariants and bounds. `committed` is final up to the zxid `decided`. */
short committed;
byte decided, claimed, writes, losses;
bool one_leader = true, one_history = true, same_tree = true, keeps_base = true, progress = true;
#ifdef ONLY                     /* a planted fault may break several invariants, and must be found by this one */
#define CHECK(invariant, condition) invariant = (condition); assert(ONLY); invariant = true
#else
#define CHECK(invariant, condition) invariant = (condition); assert(invariant)
#endif

#define i             _pid
#define L             leader[i]
#define LEADS(s)      (role[s] != looking && role[s] != following)
#define CLAIMED(s)    (role[s] == syncing || role[s] == broadcast)
#define FOLLOWS(s, l) (role[s] == following && leader[s] == l)
#define TREE(s)       (snapshot[s] | ABOVE(log[s], label[s]))          /* what a restart loads */
#define RANK(s)       (current[s] * 16 + last[s])
#define FIRST_TXN(s)  (!apache[s] && !OWN_LABEL && !EMPTY_EPOCH_WAITS)
#define NEXT(l, z)    ((z) < ZXID(epoch[l], 0) -> ZXID(epoch[l], 1) : (z) + 1)

/* An Apache leader stores an epoch before it tells its learners. A zkd leader does not wait for its own disk. */
#define STORED(l, file) (!apache[l] || file[l] == epoch[l])

/* Two reductions. Of two zkd servers that have done nothing yet, the first acts first. No epoch is skipped by all servers. */
#define UNUSED(s)     (accepted[s] == 0 && role[s] == looking && !lost[s] && !apache[s])
#define MAY_ACT(s)    (role[s] == looking && !(s > 0 && UNUSED(s) && UNUSED((s + 2) % 3)))
#define MAY_USE(e)    (accepted[i] < e && e <= EPOCHS && (accepted[0] >= e - 1 || accepted[1] >= e - 1 || accepted[2] >= e - 1))

inline find_last() {
  last[i] = label[i];
  for (z : 1 .. ZXID(EPOCHS, 2)) { if :: z > label[i] && (log[i] & BIT(z)) -> last[i] = z :: else fi };
  z = 0
}

#define set_log(txns) log[i] = txns; find_last()
#define write_snapshot(txns, zxid) snapshot[i] = txns; label[i] = zxid; labels[i] = UPTO(labels[i], zxid) | BIT(zxid); find_last()

/* The history of leader `l` is final up to `zxid`. */
#define decide(l, zxid) \
  CHECK(one_history, UPTO(history[l] ^ committed, MIN(zxid, decided)) == 0); \
  if :: zxid > decided -> decided = zxid; committed = UPTO(history[l], zxid) :: else fi

inline end_role(s) {
  role[s] = looking; epoch[s] = 0; counted[s] = 0; history[s] = 0; applied[s] = 0; proposed[s] = 0; leader[s] = 0; acked[s] = 0
}

inline stop() { for (k : 0 .. 2) { if :: FOLLOWS(k, i) -> end_role(k) :: else fi }; k = 0; end_role(i) }

#define propose(l) proposed[l]++; history[l] = history[l] | BIT(proposed[l])

/* Step 7: this server's history and currentEpoch are on its disk. */
#define count_history(l) \
  counted[l] = counted[l] | BIT(i); \
  if \
  :: QUORUM(counted[l]) -> \
     role[l] = broadcast; counted[l] = 0; proposed[l] = ZXID(epoch[l], 0); decide(l, proposed[l]); \
     if :: FIRST_TXN(l) -> propose(l) :: else -> applied[l] = proposed[l] fi \
  :: else \
  fi

/* Steps 4 and 5: server s promises this leader's epoch. A promise that is not counted would only restrict what s can do. */
#define COUNTS(s) ((s == i || MAY_ACT(s) && STORED(i, accepted) && RANK(s) <= RANK(i)) && (!lost[s] || LOST_COUNTS) && \
                   accepted[s] < epoch[i] + (REPEATED_PROMISE && s != i))
#define promise(s) d_step { role[i] == comparing && COUNTS(s) -> accepted[s] = epoch[i]; counted[i] = counted[i] | BIT(s); claim() }
#define any_promise if :: promise(0) :: promise(1) :: promise(2) fi

inline claim() {
  if
  :: QUORUM(counted[i]) ->
     CHECK(one_leader, !(claimed & BIT(epoch[i])));
     claimed = claimed | BIT(epoch[i]); role[i] = syncing; counted[i] = (EARLY_EPOCH -> BIT(i) : 0)
  :: else
  fi
}

/* The acknowledgements of the leader's oldest uncommitted proposal. */
#define OLDEST(l)     NEXT(l, applied[l])
#define ACKS(s)       (FOLLOWS(s, i) && acked[s] >= OLDEST(i))
#define ACKED         ((EARLY_ACK || last[i] >= OLDEST(i)) + ACKS((i + 1) % 3) + ACKS((i + 2) % 3) >= 2)
/* P3: whether this learner may have committed that proposal early. A lost one cannot say. */
#define MAY_HAVE_COMMITTED (!NO_P3 && !apache[i] && !apache[L] && role[L] == broadcast && last[L] >= OLDEST(L) && \
                            (lost[i] || current[i] == epoch[L] && last[i] >= OLDEST(L)))

/* An Apache learner cannot truncate its log. If it is ahead of the leader's tree, it waits until the tree has passed it, unless
   the epoch cannot be established without it. Then its SNAP has the zxid (e,1), which supersedes the txns in its log. */
#define AHEAD         (apache[i] && last[i] > applied[L])
#define NEEDED        (role[L] == syncing && !FOLLOWS(3 - i - L, L) && !(EMPTY_EPOCH_WAITS && COUNTER(last[i]) == 0))
#define HAS_WRITES    (last[i] > ZXID(epoch[L], 1) || SECOND_SNAP_WAITS && last[i] >= ZXID(epoch[L], 0))
#define SNAP_ZXID     (!AHEAD || BASE_LABEL -> applied[L] : (FIRST_TXN(L) -> ZXID(epoch[L], 1) : last[i]))
/* The txn (e,1) of a zkd leader changes nothing, so the tree with which the epoch begins has its effects already. */
#define SNAP_TREE     (UPTO(history[L], applied[L]) | (target == ZXID(epoch[L], 1) -> BIT(target) : 0))

/* Whether a snapshot shows that the leader's log has a gap, or discarded txns, between two txns of different epochs. The second
   txn is included: an Apache learner logs the proposal (e,1) after a SNAP with that zxid. */
#define GAP(from, to) (!NO_GAP_CHECK && ABOVE(UPTO(labels[L], to - OPEN_INTERVAL), from))
/* The leader's log, and the txns of its epoch that it has not flushed yet. */
#define READABLE      (log[L] | ABOVE(history[L], last[L]))

/* Whether the leader can send a DIFF. It decides by the zxids of txns and snapshots alone. */
inline plan_diff() {
  previous = last[i];
  has_diff = (READABLE & BIT(previous)) || previous == label[L] || COUNTER(previous) == 0;
  has_diff = has_diff && !lost[i] && previous <= applied[L] && (!apache[L] || previous >= label[L]);
  for (z : last[i] + 1 .. applied[L]) {
    if
    :: READABLE & BIT(z) ->
       has_diff = has_diff && (EPOCH(z) == EPOCH(previous) -> z == previous + 1 : COUNTER(z) == 1 && !GAP(previous, z));
       previous = z
    :: else
    fi
  };
  has_diff = has_diff && previous >= label[L]; previous = 0; z = 0
}

#define may_crash if :: goto stopped :: skip fi

/* Step 6. No other server sees the learner's disk meanwhile, so it is atomic, except that the learner may crash. */
inline synchronise() {
  d_step { accepted[i] = epoch[L]; plan_diff() };
  if
  :: d_step { !apache[i] && last[i] > label[i] && !(UPTO(history[L], applied[L]) & BIT(last[i])) ->         /* TRUNC */
       set_log(log[i] & ~BIT(last[i])) };
     goto stopped
  :: has_diff -> diff = ABOVE(UPTO(READABLE, applied[L]), last[i]);                                         /* DIFF */
     if :: EPOCH_FIRST -> current[i] = epoch[L]; may_crash :: else fi;
     do :: diff -> d_step { set_log(log[i] | diff & -diff); diff = diff & (diff - 1) }; may_crash :: else -> break od
  /* Every learner keeps its log below the snapshot, with any discarded txns in it. An Apache learner keeps the rest too.
     A snapshot (e,1) from before a migration hides such txns, so zkd must not remove it before it has cut the log. */
  :: !has_diff -> target = SNAP_ZXID;                                                                       /* SNAP */
     if :: !apache[i] && label[i] > target && !SNAPSHOTS_FIRST -> d_step { set_log(UPTO(log[i], target)) }; may_crash :: else fi;
     if :: !apache[i] || target >= label[i] -> d_step { write_snapshot(SNAP_TREE, target) } :: else fi;
     may_crash;
     if :: !apache[i] && last[i] > target -> d_step { set_log(UPTO(log[i], target)) }; may_crash :: else fi
  fi;
  CHECK(same_tree, ((TREE(i) ^ UPTO(history[L], applied[L])) & ~BIT(ZXID(epoch[L], 1))) == 0);
  d_step {
    current[i] = epoch[L]; lost[i] = false; role[i] = following; acked[i] = applied[L];
    if :: role[L] == syncing -> count_history(L) :: else fi }
}

#define IS_PROMISE_SHARED (accepted[(i + 1) % 3] >= accepted[i] && accepted[(i + 2) % 3] >= accepted[i])
#define MAY_JOIN(l) (MAY_ACT(i) && CLAIMED(l) && STORED(l, current) && accepted[i] <= epoch[l])
/* A migration makes no difference until the server's next role begins. */
#define may_migrate if :: apache[i] && last[i] > 0 -> apache[i] = false :: skip fi

active [3] proctype server() {
  do
  /* The leader. */
  :: atomic { MAY_ACT(i) && !lost[i] && accepted[i] < EPOCHS ->
       if :: MAY_USE(1) -> epoch[i] = 1 :: MAY_USE(2) -> epoch[i] = 2 :: MAY_USE(3) -> epoch[i] = 3 :: MAY_USE(4) -> epoch[i] = 4 fi;
       may_migrate;
       role[i] = comparing; history[i] = TREE(i); applied[i] = last[i]; counted[i] = (EARLY_PROMISE -> BIT(i) : 0);
       any_promise }
  :: any_promise
  :: d_step { CLAIMED(i) && current[i] < epoch[i] ->
       accepted[i] = epoch[i]; current[i] = epoch[i]; if :: role[i] == syncing -> count_history(i) :: else fi }
  :: d_step { role[i] == broadcast && COUNTER(proposed[i]) == 0 -> propose(i) }                             /* step 8 */
  :: d_step { role[i] == broadcast && COUNTER(proposed[i]) == 1 && writes < WRITES -> writes++; propose(i) }
  :: d_step { role[i] == broadcast && (LOG_FIRST || current[i] == epoch[i]) && ABOVE(history[i], last[i]) ->
       set_log(log[i] | BIT(NEXT(i, last[i]))) }
  :: d_step { role[i] == broadcast && OLDEST(i) <= proposed[i] && ACKED -> applied[i] = OLDEST(i); decide(i, applied[i]) }

  /* A learner. */
  :: atomic {
       if :: MAY_JOIN((i + 1) % 3) -> L = (i + 1) % 3 :: MAY_JOIN((i + 2) % 3) -> L = (i + 2) % 3 fi;
       may_migrate;
       if
       :: MAY_HAVE_COMMITTED ->                                 /* its ACKEPOCH counts as an ACK, unless it is lost */
          if :: !lost[i] -> d_step { applied[L] = OLDEST(L); decide(L, applied[L]) } :: else fi
       :: AHEAD && (HAS_WRITES || !NEEDED) ->
          CHECK(progress, (role[L] == syncing -> FOLLOWS(3 - i - L, L) : applied[L] < proposed[L]))
       :: else -> synchronise()
       fi;
stopped:
       has_diff = false; diff = 0; target = 0; L = (role[i] == following -> L : 0);
       CHECK(keeps_base, lost[i] || current[i] != EPOCH(decided) || UPTO(TREE(i) ^ committed, ZXID(current[i], 0)) == 0) }
  :: d_step { role[i] == following && role[L] == broadcast && ABOVE(history[L], acked[i]) ->                /* step 8 */
       acked[i] = NEXT(L, acked[i]); set_log(log[i] | BIT(acked[i])) }
  :: d_step { role[i] == following && role[L] == broadcast && !apache[i] && !apache[L] &&                   /* P1 */
              MIN(acked[i], last[L]) >= OLDEST(L) -> decide(L, MIN(acked[i], last[L])) }

  /* A crash, or the end of a role. An Apache leader without txns has the zxid (e,0), and may keep it in a snapshot. */
  :: d_step { role[i] != looking -> stop() }
  :: d_step { role[i] == broadcast && apache[i] && COUNTER(proposed[i]) == 0 -> write_snapshot(TREE(i), proposed[i]); stop() }
  :: d_step { MAY_ACT(i) && losses < LOSSES -> losses++; lost[i] = true; current[i] = 0; log[i] = 0; write_snapshot(0, 0) }
  :: d_step { MAY_ACT(i) && losses < LOSSES && (IS_PROMISE_SHARED || ANY_DISK_LOSS) ->
       losses++; lost[i] = true; accepted[i] = 0; current[i] = 0; log[i] = 0; write_snapshot(0, 0) }
  od
}
