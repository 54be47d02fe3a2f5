/* A start owns its terms (docs/protocols/wal_commit.md). Three acceptors, STARTS starts of two terms each. Every compute is
 * hostile: it sends any message in any term at any time. The control plane may forget its counter; a member may be replaced.
 * Ranges only take steps away from wal_commit.pml, so what that shows of logs stays true, and logs are left out here.
 *
 * Checked: nobody shuts a start out that is yet to come; once a majority has promised a term to a
 * start, no majority ever takes an earlier one's WAL, and new starts are above it. -DBUG_... breaks one rule. */

#ifndef STARTS
#define STARTS 3
#endif
#ifndef BUG_VOTE_OF_ANY_START
#define BUG_VOTE_OF_ANY_START 0
#endif
#ifndef BUG_ELECTED_OF_ANY_START
#define BUG_ELECTED_OF_ANY_START 0
#endif
#ifndef BUG_APPEND_OF_ANY_START
#define BUG_APPEND_OF_ANY_START 0
#endif
#define START_OF(t) ((t) / 2)
#define OWNS(s, t) (START_OF(t) == (s))
#define MAX(x, y) ((x) > (y) -> (x) : (y))
#define MAJORITY_HAS(t) ((term[0] >= (t)) + (term[1] >= (t)) + (term[2] >= (t)) >= 2)
#define TAKES(a, t) (term[a] == (t) && log_term[a] == (t))

byte term[3];     /* promised */
byte log_term[3]; /* whose appends are taken */
byte counter;     /* the control plane's */
byte issued;       /* the highest start that has a token */
byte current_start;      /* the latest start to which a majority ever promised */

active proctype world() {
  byte s, t, a;
  do
  :: atomic {
       select(a : 0 .. 2);
       if
       :: issued < STARTS -> /* a launch; all but `a` respond */
#ifndef BUG_START_NOT_ABOVE_STORAGE
            counter = MAX(counter, START_OF(MAX(term[(a + 1) % 3], term[(a + 2) % 3])));
#endif
            counter++;
            assert(counter > current_start);
            issued = MAX(issued, counter)
       :: counter = 0
       :: /* `a` is replaced: the newcomer counts when it has the term of a majority (rule 8) */
            log_term[a] = MAX(log_term[(a + 1) % 3], log_term[(a + 2) % 3]);
#ifdef BUG_NEWCOMER_FORGETS_PROMISES
            term[a] = log_term[a]
#else
            term[a] = MAX(term[(a + 1) % 3], term[(a + 2) % 3])
#endif
       :: issued > 0 ->
            select(s : 1 .. issued);
            select(t : 2 .. 2 * STARTS + 1);
            if
            :: t > term[a] && (OWNS(s, t) || BUG_VOTE_OF_ANY_START) -> term[a] = t /* VoteRequest */
            :: t >= term[a] && (OWNS(s, t) || BUG_ELECTED_OF_ANY_START) -> term[a] = t; log_term[a] = t /* Elected */
            :: TAKES(a, t) && TAKES((a + 1) % 3, t) && (OWNS(s, t) || BUG_APPEND_OF_ANY_START) -> assert(s >= current_start) /* Append, at a majority */
            :: true
            fi
       fi;
       assert(START_OF(term[a]) <= issued);
       do
       :: MAJORITY_HAS(2 * (current_start + 1)) -> current_start++
       :: else -> break
       od;
       s = 0; t = 0; a = 0
     }
  od
}
