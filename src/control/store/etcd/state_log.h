// The state in etcd, which is a snapshot and a log of the later commits, and the leader's key (docs/formats/etcd.md).
//
// Every write names an *epoch*, which is the revision at which etcd created the leader's key. It fails with
// kUnavailable if that key is gone or newer. The functions block and are thread safe. Other errors: those of Client.

#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/state/nodes.h"
#include "control/store/etcd/client.h"
#include "control/store/etcd/external.h"
#include "control/store/records.h"

namespace helium::state::etcd {

using Epoch = int64_t;

struct Leader {
  NodeId node = 0;
  Epoch epoch = 0;
  int64_t lease = 0;
};

struct LogStatus {
  std::optional<Revision> head;  // The revision of the last commit. It is unset until the first snapshot.
  Revision snapshot = 0;         // The revision of the snapshot.
  std::optional<Leader> leader;
  int64_t etcd_revision = 0;
};

// The first line of a log entry or of the snapshot's value.
struct EntryHeader {
  Revision revision = 0;
  uint64_t nonce = 0;  // Random. It tells this entry from other attempts to write the same revision.
  size_t parts = 0;    // The number of keys that hold the text. If it is 0, the text follows this line.
  friend bool operator==(const EntryHeader&, const EntryHeader&) = default;

  std::string part_key(size_t part) const;
};
// These two functions do no I/O. `text` must be empty if the header names parts.
std::string encode_entry(const EntryHeader& header, const std::string& text);
// Calls `read_part` with the key of each part. Returns its errors, kCorrupt or kUnsupportedVersion.
Result<RecordChanges> decode_entry(const std::string& entry,
                                   const std::function<Result<std::string>(const std::string& key)>& read_part);

Result<LogStatus> read_status(const Client& client);
// Returns when the head or the leader may differ from `status`, or after the timeout.
void wait_for_new_status(const Client& client, const LogStatus& status, Timeout timeout);

// Checks that this machine can read and write under the prefix of an existing etcd cluster. With `has_state`, the state
// must already be there.
Status check_external_etcd(const ExternalEtcd& etcd, bool has_state);

// Creates the leader's key under a new lease. Returns kExists if there is a leader.
Result<Leader> campaign(const Client& client, NodeId node, std::chrono::seconds lease_duration);
std::unexpected<Error> not_the_leader();

// Appends the commit with the next revision. Returns kExists if the log has another commit with that revision. After
// kTimeout, the commit may still be appended, but only until another one is.
Status append_commit(const Client& client, Epoch epoch, const RecordChanges& changes);
// Returns some of the commits after `revision`, in order. If the log no longer has them, returns the snapshot.
Result<std::vector<RecordChanges>> read_commits_after(const Client& client, Revision revision);

// Replaces whatever etcd has with a complete state.
Status create_log(const Client& client, Epoch epoch, const RecordChanges& state);
// Stores a complete state as the snapshot, and removes the commits up to the previous snapshot.
Status replace_snapshot(const Client& client, Epoch epoch, const RecordChanges& state);

}  // namespace helium::state::etcd
