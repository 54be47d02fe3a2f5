// Proposer makes the decisions of a compute in the WAL commit protocol.
//
// It does no I/O and uses no clock or threads. Its host sends, receives and waits. The host is WalProposer
// (wal_proposer.h), or the simulation (src/safekeeper/sim), which loses, duplicates and reorders messages.
//
// A quorum of acceptors (safekeepers) first responds to greetings. The host then calls request_votes(). A quorum of
// votes elects the proposer and determines X, the LSN at which its term starts. Every acceptor that connects or
// reconnects gets elected_message(), followed by WAL from the flush_lsn in its reply. Acknowledgements advance
// commit_lsn.
//
// The acceptors own the membership. Each reports the one that it has, and the proposer remembers all of them and
// addresses each acceptor in that acceptor's generation. Votes and acknowledgements count only in the generation in
// which they were given, by that generation's quorum (a majority of both lists if it is joint). A membership change
// therefore needs no new term, and an unfinished one blocks nothing. A term's start LSN can be committed only in the
// generation in which the votes were given. If that generation ends first, the election is kLost and the host tries a
// later term.
// docs/protocols/wal_commit.md and membership.md have the protocol, invariants and proof sketch.

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/wire/membership.h"
#include "common/wire/term_range.h"
#include "common/wire/wal_commit.h"

namespace helium::walclient {

// The terms used by earlier proposers of the same compute. Acceptors still hold the votes that those proposers
// requested.
struct EarlierTerms {
  uint64_t highest = 0;  // The highest term requested or seen. The next term is higher.
  // Every term up to this one was requested by this compute or was never won. If a safekeeper has promised such a term,
  // the proposer does not wait for another compute to win it, and requests a higher term.
  uint64_t settled = 0;
  uint64_t won = 0;  // The last term that this compute won. WAL of a later term comes from another compute.
  // If true, this compute was elected before, so it must stop if another compute has written WAL since.
  bool was_elected = false;
  // The range of terms that this compute's authentication token allows. The compute requests no other terms, so it can
  // never win against a compute that was started later, whose token allows only higher terms.
  wire::TermRange owned{};
  friend bool operator==(const EarlierTerms&, const EarlierTerms&) = default;
};

class Proposer {
 public:
  explicit Proposer(ProposerId id, EarlierTerms earlier = {}) : id_(id), earlier_(earlier), won_(earlier.won) {}

  // -- acceptor state, from a greeting reply, MembershipUpdateReply or a refusal -------------------------------------
  struct AcceptorState {
    uint64_t term = 0;
    bool filling = false;
    wire::Membership membership;
  };
  // Records the state from a safekeeper's reply to the greeting, the first message on a connection. Returns true if the
  // membership in it was not known before. The caller must then connect to all_members(newest()), and send that
  // membership to the safekeepers that have an older one.
  bool on_greeting(uint64_t safekeeper_id, const AcceptorState& state);
  // Like on_greeting(), but for a term and membership that a safekeeper reported in another message, such as a refusal.
  // This call does not make the safekeeper count as available for an election.
  bool on_membership(uint64_t safekeeper_id, uint64_t term, const wire::Membership& membership);
  // Records that the connection is lost, so that the acceptor no longer counts as available.
  void on_disconnected(uint64_t safekeeper_id);

  // Returns a request that finds out whether a later term, which this acceptor has promised, was actually won. Returns
  // nullopt if no request is needed. A promise does not show that the term was won, but WAL of that term does. The
  // request is a vote request for term 1, which is too old to change the acceptor's promise. Pass the reply, which
  // reveals the term of the acceptor's last WAL, to on_vote(). A compute that was elected before does not count such an
  // acceptor toward a quorum until it has replied.
  std::optional<wire::VoteRequest> log_term_probe(uint64_t safekeeper_id) const;

  // Returns the membership with the highest reported generation, or null if none was reported.
  const wire::Membership* newest() const { return memberships_.empty() ? nullptr : &memberships_.rbegin()->second; }
  // Returns the lowest generation in which WAL can still be committed.
  uint32_t oldest_generation() const { return memberships_.empty() ? 0 : memberships_.begin()->first; }
  // Returns the generation that the acceptor last reported, or 0.
  uint32_t generation_of(uint64_t safekeeper_id) const;
  bool lags(uint64_t safekeeper_id) const { return newest() && generation_of(safekeeper_id) < newest()->generation; }
  // Returns true if the safekeeper is a member of a generation in which WAL can still be committed.
  bool is_known(uint64_t safekeeper_id) const;
  // Returns true if the safekeeper has replied to a greeting since the last election attempt and is still connected.
  bool has_greeted(uint64_t safekeeper_id) const;
  // Returns true if the safekeeper is eligible to vote in the current election attempt.
  bool may_vote(uint64_t safekeeper_id) const;

  // -- election ------------------------------------------------------------------------------------------------------
  // Returns a term above all that were seen or requested. Returns nullopt until a quorum of one generation has replied
  // to greetings since the last attempt, so a proposer that cannot win never raises any acceptor's term. New members
  // that are still copying WAL and members with a competing_term() do not count.
  std::optional<uint64_t> next_term() const;
  // Returns the term that this member has promised to a competing compute, if this proposer must not override that
  // promise with a higher term. There are two cases:
  // - The term belongs to a compute that was started later (see common/wire/term_range.h).
  // - This compute was elected before, and the term is above EarlierTerms::settled. The competing compute is given the
  //   lifetime of this proposer to win that term. If this proposer is never elected, this compute's next proposer
  //   ignores the promise.
  std::optional<uint64_t> competing_term(uint64_t safekeeper_id) const;

  // Starts an election for `term`, which comes from next_term(), and discards earlier votes. Send the request only to
  // acceptors of its generation.
  wire::VoteRequest request_votes(uint64_t term);
  // Returns the request of the last request_votes() call again, for a safekeeper that connects or reconnects.
  wire::VoteRequest vote_request() const;

  enum class Election { kWaiting, kWon, kLost };
  // Records a vote. Returns kWon exactly once, when the quorum is complete. kLost means that this term can no longer be
  // won, so the host must greet again and try a later one. After the election, it only records the acceptor's state.
  Election on_vote(uint64_t safekeeper_id, const wire::VoteReply& reply);
  Election election() const { return election_; }  // kWon can turn into kLost until start_lsn() is committed.

  // -- valid after kWon ----------------------------------------------------------------------------------------------
  uint64_t term() const { return term_; }
  Lsn start_lsn() const { return start_lsn_; }  // The LSN at which this term's WAL starts.
  uint64_t donor() const { return donor_; }     // A member that has WAL up to start_lsn().
  const TermHistory& history() const { return history_; }
  wire::Elected elected_message(uint64_t safekeeper_id) const;

  // Records an acknowledgement. Returns true if commit_lsn advanced, which it first does to start_lsn().
  bool on_ack(uint64_t safekeeper_id, const wire::AppendReply& ack);
  Lsn commit_lsn() const { return commit_lsn_; }
  // Returns the members known to hold this term's log durably up to `upto`.
  std::vector<uint64_t> members_with(Lsn upto) const;

  // Returns the term of another compute that has taken over the timeline, or nullopt if none has. A takeover is certain
  // if this compute was elected and a member has WAL of a later term. Mere promises of a later term count only if they
  // were made to a compute that was started later and the remaining members do not form a quorum. This compute can then
  // never win again, because its authentication token allows only lower terms.
  std::optional<uint64_t> fenced_by() const { return fenced_by_; }
  // Returns true if the acceptor has promised a later term, and so accepts no more WAL of this one.
  bool promised_later_term(uint64_t safekeeper_id) const;
  // Returns true if commits are blocked only because safekeepers have promised a later term. `reached` holds the ids of
  // the connected safekeepers. Those that still accept this term do not form a quorum, but would together with those
  // for which promised_later_term() is true. Unless another compute wins a later term, this compute must restart and
  // win one.
  bool is_abandoned(const std::set<uint64_t>& reached) const;

  // Returns the terms to pass to the same compute's next proposer.
  EarlierTerms terms() const;

 private:
  struct Acceptor {
    uint64_t term = 0;
    uint32_t generation = 0;
    bool filling = false;
    // True if the safekeeper has replied to a greeting since the last election attempt and is still connected.
    bool is_greeted = false;
    bool probe_replied = false;  // Has replied to log_term_probe() since its greeting.
  };
  // The flush LSN that a member has acknowledged in this term and in `generation`. It is at least start_lsn_.
  struct AckedPosition {
    uint32_t generation = 0;
    Lsn lsn;
  };
  bool was_ever_elected() const { return earlier_.was_elected || commit_lsn_.is_valid(); }
  bool follows_later_start(uint64_t safekeeper_id) const;
  void check_later_starts();
  void observe_term(uint64_t safekeeper_id, uint64_t term);
  void observe_log_term(uint64_t safekeeper_id, uint64_t log_term);
  std::set<uint64_t> available_in(uint32_t generation) const;
  std::set<uint64_t> followers(const wire::Membership& membership) const;
  const wire::Membership* electable() const;
  void update_state();
  void update_election();
  void win();

  const ProposerId id_;
  const EarlierTerms earlier_;
  // The known memberships by generation, starting at the generation in which WAL was last committed.
  std::map<uint32_t, wire::Membership> memberships_;
  std::map<uint64_t, Acceptor> acceptors_;
  uint64_t term_ = 0;
  uint64_t won_ = 0;                           // The last term won, possibly by an earlier proposer.
  uint32_t vote_generation_ = 0;               // The generation in which votes for term_ are requested.
  std::map<uint64_t, wire::VoteReply> votes_;  // Granted and refused votes for term_ in vote_generation_.
  Election election_ = Election::kWaiting;
  uint64_t donor_ = 0;
  Lsn start_lsn_;
  TermHistory history_;
  std::map<uint64_t, AckedPosition> acked_;
  Lsn commit_lsn_;
  std::optional<uint64_t> fenced_by_;
};

}  // namespace helium::walclient
