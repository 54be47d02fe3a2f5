// Parses the messages of pgoutput, with protocol version 1 and values as text. It is pure.
//
// Source: "Logical Replication Message Formats" in the manual of PostgreSQL 14 to 19.

#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>
#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::follower::logical {

struct Field {
  enum State : char { kNull = 'n', kUnchanged = 'u', kText = 't' };  // An update leaves out unchanged TOAST values.
  State state = kNull;
  std::string text{};
  bool operator==(const Field&) const = default;
};
using Tuple = std::vector<Field>;

struct RowChange {
  enum Kind : char { kInsert = 'I', kUpdate = 'U', kDelete = 'D' };
  Kind kind = kInsert;
  Tuple before{};  // The replica identity, with NULL in the other columns. An update that leaves it alone may omit it.
  Tuple after{};
  bool operator==(const RowChange&) const = default;
};

struct PublishedColumn {
  std::string name;
  bool is_identity = false;  // It is a part of the replica identity.
};

struct Message {
  enum Kind { kOther, kBegin, kCommit, kRelation, kChange };
  Kind kind = kOther;
  Lsn lsn{};                               // For kBegin the start of the commit record, and for kCommit its end.
  uint32_t xid = 0;                        // For kBegin.
  int64_t commit_time = 0;                 // For kBegin, in Unix microseconds.
  uint32_t table = 0;                      // The OID, for kRelation and kChange.
  std::vector<PublishedColumn> columns{};  // For kRelation.
  RowChange change{};
};

// Errors: kCorrupt. No text of the result has a zero byte.
Result<Message> parse_pgoutput(std::string_view bytes);

}  // namespace helium::follower::logical
