// A Membership lists the safekeepers that form a timeline's quorum, and is numbered by a generation.
//
// A generation is a ballot number (as in Paxos) of the change protocol (docs/protocols/membership.md) and identifies
// one membership permanently. An acceptor (a safekeeper) replaces its membership when it receives one with a higher
// generation. There are three forms:
// - Stable, with `members` only. A majority of them is a quorum.
// - Joint, with `members` and `new_members`, during a change from the first set to the second. A quorum needs a
//   majority of each.
// - Stable, with `members` and `previous`. A majority of `members` is a quorum. `previous` is the other half of the
//   preceding joint membership. The next change must also consult `previous`, unless it finds this membership at a
//   majority of `members`.
//
// Control files and messages use a little-endian encoding: u32 generation, then the lists members, new_members and
// previous. Each list is a u32 count followed by its entries: u64 id, u32 size + host, u16 pg_port, u16 http_port. The
// messages of a change are sent as JSON over the safekeeper's management API.
// All functions are pure. On an error, get_membership() leaves the reader failed or sets `valid` to false.

#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/wire/term_history.h"

namespace helium::wire {

inline constexpr size_t kMaxMembers = 100;  // The maximum number of safekeepers in each list of a Membership.
inline constexpr size_t kMaxMemberHostSize = 255;

struct Member {
  uint64_t id = 0;  // The safekeeper's id, which is never reused for another safekeeper.
  std::string host;
  uint16_t pg_port = 0;
  uint16_t http_port = 0;
  friend bool operator==(const Member&, const Member&) = default;
};

struct Membership {
  uint32_t generation = 1;
  std::vector<Member> members;
  std::vector<Member> new_members;
  std::vector<Member> previous;

  bool is_joint() const { return !new_members.empty(); }
  friend bool operator==(const Membership&, const Membership&) = default;
};

// Returns whether the membership is well formed: the generation is at least 1, `members` is not empty, each list is
// within the size limits and has unique nonzero ids, and `previous` is empty if `new_members` is not.
bool is_valid_membership(const Membership& membership);

// Returns null if the list has no member with this id.
const Member* find_member(const std::vector<Member>& list, uint64_t id);
inline bool is_in(const std::vector<Member>& list, uint64_t id) { return find_member(list, id) != nullptr; }
// Returns whether `id` is in members or new_members. Its WAL then counts toward a quorum, unless it is still catching
// up as a new member.
inline bool is_member(const Membership& membership, uint64_t id) {
  return is_in(membership.members, id) || is_in(membership.new_members, id);
}
// Returns the union of members and new_members.
std::vector<Member> all_members(const Membership& membership);

void put_membership(ByteWriter& out, const Membership& membership);
Membership get_membership(ByteReader& in, bool& valid);

// Returns text like "generation 3: 1,2,3 to 1,2,4".
std::string to_string(const Membership& membership);

// -- messages between an acceptor and a changer (the command that changes the membership) --

// The first phase of a membership change. It makes the acceptor (a safekeeper) promise to reject changes whose
// generation is lower than this one.
struct PrepareRequest {
  uint32_t generation = 0;
  ChangerId changer;
};

// Makes the acceptor adopt this membership.
struct AcceptRequest {
  Membership membership;
  // Identifies the command that makes the change. Unset if a compute's WAL proposer only forwarded the membership.
  ChangerId changer;
};

// Tells a newly added safekeeper to start counting toward quorums. The safekeeper does so only if its log has reached
// (log_term, flush_lsn), and then raises its term to at least `term`. Otherwise it sets `filling` in its reply, which
// means that it is still copying WAL.
struct FillRequest {
  uint32_t generation = 0;
  uint64_t term = 0;
  uint64_t log_term = 0;
  Lsn flush_lsn;
};

// The acceptor's reply to a PrepareRequest, AcceptRequest or FillRequest. It has no success flag. It holds the
// acceptor's durable state after the request, from which the sender derives whether the request succeeded.
struct MembershipReply {
  uint64_t safekeeper_id = 0;
  Membership membership;
  uint32_t promised_generation = 0;
  ChangerId changer;
  bool filling = false;
  uint64_t term = 0;
  uint64_t log_term = 0;
  Lsn flush_lsn;
  Lsn commit_lsn;
  TermHistory history;  // Truncated at flush_lsn.
};

}  // namespace helium::wire
