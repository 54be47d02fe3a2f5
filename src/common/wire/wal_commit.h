// Messages of the WAL commit protocol between a proposer (compute) and an acceptor (safekeeper). They are sent in the
// CopyBoth stream of START_WAL_PUSH.
//
// Each CopyData holds one message. The first byte is the tag, and integers are little-endian. Every message carries the
// membership generation and every reply carries the acceptor's current term, so that stale messages can be ignored.
// docs/protocols/wal_commit.md has the sizes and an annotated hex dump. The functions are pure.
//
//   tag  message        from      payload after the tag
//   'g'  Greeting       proposer  u32 version, u32 generation, proposer 16, tenant 16, timeline 16, u32 pg_version,
//                                 u64 system_id
//   'G'  GreetingReply  acceptor  u32 version, u32 generation, u64 safekeeper_id, u64 term, u32 pg_version,
//                                 u64 system_id, u64 timeline_start_lsn, u8 filling, membership
//   'v'  VoteRequest    proposer  u32 generation, u64 term, proposer 16
//   'V'  VoteReply      acceptor  u32 generation, u64 term, u8 granted, u64 flush_lsn, u64 commit_lsn,
//                                 u32 n, n x {u64 term, u64 lsn}
//   'e'  Elected        proposer  u32 generation, u64 term, proposer 16, u32 n, n x {u64 term, u64 lsn}
//   'a'  Append         proposer  u32 generation, u64 term, u8 reply_requested, u64 start_lsn, u64 commit_lsn,
//                                 WAL bytes
//   'A'  AppendReply    acceptor  u32 generation, u64 term, u64 log_term, u64 flush_lsn, u64 commit_lsn, u8 filling
//   'R'  Refusal        acceptor  u32 generation, u64 term, u16 code (ErrorCode), u32 size, text, membership
//   'm'  MembershipUpdate       proposer  membership
//   'M'  MembershipUpdateReply  acceptor  u64 term, u8 filling, membership
//
// common/wire/membership.h describes the encoding of a membership. An acceptor reports its membership in GreetingReply,
// MembershipUpdateReply and Refusal.
//
// Decoding returns kCorrupt for any bytes that encode() would not have written. A Greeting of a later version gives
// kUnsupportedVersion, and one of an earlier version gives kInvalid.

#pragma once

#include <string>
#include <variant>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/membership.h"
#include "common/wire/term_history.h"

namespace helium::wire {

inline constexpr uint32_t kWalCommitVersion = 2;
inline constexpr size_t kAppendHeaderSize = 1 + 4 + 8 + 1 + 8 + 8;
static_assert(kAppendHeaderSize == 30, "on the wire since protocol version 1");
inline constexpr size_t kMaxAppendBytes = 1024 * 1024;  // WAL bytes in one Append
inline constexpr size_t kMaxHistoryEntries = 1'000'000;

struct Greeting {
  uint32_t version = kWalCommitVersion;
  // The newest generation (version) of the safekeeper membership that the proposer knows, or 0 if it knows none.
  uint32_t generation = 0;
  ProposerId proposer;
  TenantTimelineId timeline;
  uint32_t pg_version = 0;
  uint64_t system_id = 0;
  friend bool operator==(const Greeting&, const Greeting&) = default;
};

struct GreetingReply {
  uint32_t version = kWalCommitVersion;
  uint32_t generation = 0;
  uint64_t safekeeper_id = 0;
  uint64_t term = 0;
  uint32_t pg_version = 0;
  uint64_t system_id = 0;
  Lsn timeline_start_lsn;
  bool filling = false;
  Membership membership;  // The acceptor's current membership.
  friend bool operator==(const GreetingReply&, const GreetingReply&) = default;
};

struct VoteRequest {
  uint32_t generation = 0;
  uint64_t term = 0;
  ProposerId proposer;
  friend bool operator==(const VoteRequest&, const VoteRequest&) = default;
};

// The response to a VoteRequest. `history` omits the terms that start after flush_lsn, so that the proposer ranks
// acceptors by the WAL that they really hold (rule 1 in docs/internals/invariants.md).
struct VoteReply {
  uint32_t generation = 0;
  uint64_t term = 0;  // the acceptor's term after the request
  bool granted = false;
  Lsn flush_lsn;
  Lsn commit_lsn;
  TermHistory history;
  friend bool operator==(const VoteReply&, const VoteReply&) = default;
};

// Announces that the proposer has won `term`. The last entry of `history` is that term and the LSN at which it starts.
struct Elected {
  uint32_t generation = 0;
  uint64_t term = 0;
  ProposerId proposer;
  TermHistory history;
  friend bool operator==(const Elected&, const Elected&) = default;
};

// A proposer's message that carries WAL beginning at start_lsn. With empty `wal`, it serves as a heartbeat or as an
// update of commit_lsn. commit_lsn is always one that the proposer computed in `term`, not in an earlier term.
struct Append {
  uint32_t generation = 0;
  uint64_t term = 0;
  bool reply_requested = true;
  Lsn start_lsn;
  Lsn commit_lsn;
  ByteView wal;  // points into the decoded buffer
};

struct AppendReply {
  uint32_t generation = 0;
  // The acceptor's current term. A term above the proposer's means that this acceptor accepts no more of the proposer's
  // WAL.
  uint64_t term = 0;
  uint64_t log_term = 0;  // The term of the last history entry at or before flush_lsn.
  Lsn flush_lsn;
  Lsn commit_lsn;
  // True if the acceptor is a new member that is still copying WAL and does not count toward quorums yet.
  bool filling = false;
  friend bool operator==(const AppendReply&, const AppendReply&) = default;
};

// The acceptor rejects a request, gives the reason, and closes the connection.
struct Refusal {
  uint32_t generation = 0;
  uint64_t term = 0;
  ErrorCode code = ErrorCode::kInternal;
  std::string text;
  Membership membership;  // The acceptor's current membership.
  friend bool operator==(const Refusal&, const Refusal&) = default;
};

// Sends a membership to an acceptor whose own generation is lower.
struct MembershipUpdate {
  Membership membership;
  friend bool operator==(const MembershipUpdate&, const MembershipUpdate&) = default;
};

// The response to MembershipUpdate, with the acceptor's resulting membership. The acceptor keeps its old one if it has
// promised a higher generation to a later membership change.
struct MembershipUpdateReply {
  uint64_t term = 0;
  bool filling = false;
  Membership membership;
  friend bool operator==(const MembershipUpdateReply&, const MembershipUpdateReply&) = default;
};

using ProposerMessage = std::variant<Greeting, VoteRequest, Elected, Append, MembershipUpdate>;
using AcceptorMessage = std::variant<GreetingReply, VoteReply, AppendReply, Refusal, MembershipUpdateReply>;

Bytes encode(const ProposerMessage& message);
Bytes encode(const AcceptorMessage& message);
// Encodes only the fixed part of an Append, so that the caller can send the WAL after it without copying.
std::array<std::byte, kAppendHeaderSize> encode_append_header(const Append& append);

Result<ProposerMessage> decode_proposer_message(ByteView bytes);
Result<AcceptorMessage> decode_acceptor_message(ByteView bytes);

}  // namespace helium::wire
