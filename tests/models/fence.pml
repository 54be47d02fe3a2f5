/* The fence (docs/protocols/wal_commit.md). An old primary that nobody can stop keeps writing, and is launched again under
 * its start number. The control plane wins an election under a new start number and writes no WAL.
 * Logs are only lengths here, because wal_commit.pml checks their contents.
 *
 * Checked, once the fence has finished: no commit is acknowledged beyond the LSN at which it was elected, and a majority can
 * compute that LSN without a proposer, so that every acknowledged commit reaches the pageserver. -DBUG_... breaks one rule. */

#define RECORDS 2
#define OLD 0
#define FENCE 1
#define LAST_OLD_TERM 3 /* the old primary's start owns the terms 1 to 3 */
#ifdef BUG_SAME_START_NUMBER
#define FENCE_TERM 2
#else
#define FENCE_TERM 4
#endif
#ifdef BUG_ADOPTED_BY_A_MINORITY
#define ADOPTIONS_NEEDED 1
#else
#define ADOPTIONS_NEEDED 2
#endif
#define COUNT(bits) (((bits) & 1) + ((bits) >> 1 & 1) + ((bits) >> 2))
#define HOLDS(a, t, n) (term[a] == (t) && log_term[a] == (t) && flushed[a] >= (n))
#define HOLDERS(t, n) (HOLDS(0, t, n) + HOLDS(1, t, n) + HOLDS(2, t, n))
#define IS_ELECTED(p) (COUNT(votes[p]) >= 2)

byte term[3], log_term[3], flushed[3];                 /* of each acceptor */
byte own_term[2], votes[2], best_term[2], start[2];    /* of each proposer */
byte acknowledged;                                     /* the end of the commits that clients were told of */
bool is_fenced;

active proctype world() {
  byte a, p;
  own_term[FENCE] = FENCE_TERM;
  do
  :: atomic {
       select(a : 0 .. 2);
       select(p : 0 .. 1);
       if
       :: p == OLD && own_term[OLD] < LAST_OLD_TERM -> /* a launch */
            own_term[OLD]++; votes[OLD] = 0; best_term[OLD] = 0; start[OLD] = 0
       :: !IS_ELECTED(p) && own_term[p] > term[a] -> /* VoteRequest */
            term[a] = own_term[p];
            votes[p] = votes[p] | 1 << a;
            if
            :: log_term[a] > best_term[p] || (log_term[a] == best_term[p] && flushed[a] > start[p]) ->
                 best_term[p] = log_term[a]; start[p] = flushed[a]
            :: else
            fi
       :: IS_ELECTED(p) && !(p == FENCE && is_fenced) && own_term[p] >= term[a] && log_term[a] != own_term[p] -> /* Elected */
            term[a] = own_term[p]; log_term[a] = own_term[p]; flushed[a] = start[p]
       :: p == OLD && IS_ELECTED(OLD) && HOLDS(a, own_term[OLD], 0) && flushed[a] < RECORDS -> flushed[a]++ /* Append */
       :: p == OLD && IS_ELECTED(OLD) && HOLDERS(own_term[OLD], acknowledged + 1) >= 2 -> acknowledged++
#ifdef BUG_PROMISE_IS_ENOUGH
       :: p == FENCE && IS_ELECTED(FENCE) -> is_fenced = true
#else
       :: p == FENCE && IS_ELECTED(FENCE) && HOLDERS(FENCE_TERM, start[FENCE]) >= ADOPTIONS_NEEDED -> is_fenced = true
#endif
       :: true
       fi;
       assert(!is_fenced || acknowledged <= start[FENCE]);
       assert(!is_fenced || HOLDERS(FENCE_TERM, acknowledged) >= 2);
       a = 0; p = 0
     }
  od
}
