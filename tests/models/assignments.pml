/* Assignment numbers in claims (docs/formats/object_store.md). The control plane orders one of two pageservers to attach a
 * tenant, ORDERS times. Every order may arrive at any later time and any number of times. A pageserver reads the claim in one
 * step, and writes the next generation in another if nobody has written it. It may also restart or detach.
 *
 * Checked: once an order has been confirmed, only its pageserver or that of a later order owns the tenant, unless that one
 * has detached it. -DBUG_... breaks one rule. */

#define ORDERS 3
#define GENERATIONS 6
#define NOBODY 2

byte issued, target[ORDERS + 1];               /* the control plane's orders */
byte confirmed;                                /* the highest order that succeeded */
byte detached;                                 /* the highest order whose pageserver has detached the tenant */
byte generation = 1, owner, assignment;        /* the newest claim */
byte executed;                                 /* the order that made `owner` the owner */
/* The claim that each pageserver is about to write, and the order that it executes by that. Generation 0 means none. */
byte next_generation[2], next_owner[2], next_assignment[2], next_order[2];

inline prepare(new_owner, new_assignment, order) {
  next_generation[p] = generation + 1; next_owner[p] = new_owner; next_assignment[p] = new_assignment; next_order[p] = order
}

#if defined(BUG_NUMBER_IGNORED)
#define YIELDS(n) true
#elif defined(BUG_EQUAL_NUMBER_OF_ANYBODY)
#define YIELDS(n) (n >= assignment)
#else
#define YIELDS(n) (n > assignment || (n == assignment && owner == p))
#endif
#ifdef BUG_OWNER_WRITES_NO_CLAIM
#define IS_CURRENT(n) (owner == p)
#else
#define IS_CURRENT(n) (owner == p && n == assignment)
#endif
#ifdef BUG_RESTART_DROPS_NUMBER
#define REPEATED 0
#else
#define REPEATED assignment
#endif

active proctype world() {
  byte p, n;
  do
  :: atomic {
       select(p : 0 .. 1);
       select(n : 1 .. ORDERS);
       if
       :: issued < ORDERS -> issued++; target[issued] = p
       :: n <= issued && target[n] == p && YIELDS(n) -> /* an order arrives */
            if
            :: IS_CURRENT(n) -> confirmed = (n > confirmed -> n : confirmed); executed = (n > executed -> n : executed)
            :: else -> prepare(p, n, n)
            fi
       :: owner == p -> prepare(p, REPEATED, executed)      /* a restart */
       :: owner == p -> prepare(NOBODY, assignment, executed) /* a detach */
       :: next_generation[p] == generation + 1 && generation < GENERATIONS -> /* put if absent */
            generation++; owner = next_owner[p]; assignment = next_assignment[p]; executed = next_order[p];
            confirmed = (executed > confirmed -> executed : confirmed);
            detached = (owner == NOBODY -> executed : detached);
            next_generation[p] = 0; next_owner[p] = 0; next_assignment[p] = 0; next_order[p] = 0
       :: true
       fi;
       assert(executed >= confirmed);
       assert(owner == NOBODY || detached == 0 || executed > detached);
       p = 0; n = 0
     }
  od
}
