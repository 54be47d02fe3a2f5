// A client of etcd. It uses the JSON gateway of etcd's v3 API (version 3.4, rpc.proto). It reaches this machine's
// member on a Unix socket in the cluster directory, so etcd needs no client port. If the directory names an existing
// etcd cluster instead (external.h), the client uses TLS, and hides that cluster's key prefix from the caller.
//
// Calls block and are thread safe. Reads are linearizable, so they succeed only with a majority of the members. Errors:
// kUnavailable if the request was not sent, kTimeout if its outcome is unknown, and kCorrupt for a malformed response.

#pragma once

#include <cstdint>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "common/io/net.h"
#include "control/store/etcd/external.h"

namespace helium::state::etcd {

struct KeyValue {
  std::string key, value;
  int64_t create_revision = 0, lease = 0;
};

// These functions build the conditions and the operations of a transaction. A range includes `key` and excludes `end`.
nlohmann::json created_at(const std::string& key, int64_t revision);  // Revision 0 means that the key does not exist.
nlohmann::json has_value(const std::string& key, const std::string& value);
nlohmann::json put(const std::string& key, const std::string& value, int64_t lease = 0);
nlohmann::json get(const std::string& key, const std::string& end = "", int64_t limit = 0);
nlohmann::json remove_range(const std::string& key, const std::string& end);

struct Transaction {
  std::vector<nlohmann::json> conditions{}, on_success{}, on_failure{};
};

struct TransactionResult {
  bool has_succeeded = false;
  int64_t revision = 0;                      // etcd's revision after the transaction.
  std::vector<std::vector<KeyValue>> found;  // One entry for each operation that ran. Only get() finds keys.
};

struct Member {
  std::string id, peer_url;
  bool is_learner = false;  // A learner receives the data, but does not count toward the majority.
};

class Client {
 public:
  explicit Client(const std::filesystem::path& cluster_dir, Timeout timeout = std::chrono::seconds(5))
      : cluster_dir_(cluster_dir), timeout_(timeout) {}
  explicit Client(ExternalEtcd external) : external_(std::move(external)), timeout_(std::chrono::seconds(5)) {}

  Result<TransactionResult> run(const Transaction& transaction) const;
  // Returns when a key of the range has changed after `revision`, after an error, or after the timeout.
  void wait_for_change(const std::string& key, const std::string& end, int64_t revision, Timeout timeout) const;

  Result<int64_t> grant_lease(std::chrono::seconds duration) const;
  // Returns false if the lease has expired.
  Result<bool> renew_lease(int64_t lease) const;
  Status revoke_lease(int64_t lease) const;

  // The following functions fail with kInvalid for an external etcd, whose members are not Helium's to change.
  Result<std::vector<Member>> list_members() const;
  // etcd allows one learner at a time, and promotes it only when it has caught up.
  Status add_learner(const std::string& peer_url) const;
  Status promote(const Member& member) const;
  Status remove(const Member& member) const;
  // Returns true if this machine's member is the leader of etcd's own consensus.
  Result<bool> is_raft_leader() const;
  // Only that leader accepts this request. Writes wait for up to a second if `member` is down.
  Status transfer_raft_leadership(const Member& member) const;

 private:
  Result<std::optional<ExternalEtcd>> external() const;
  Result<nlohmann::json> call(const std::string& method, const nlohmann::json& request) const;

  std::filesystem::path cluster_dir_;
  std::optional<ExternalEtcd> external_;
  Timeout timeout_;
};

}  // namespace helium::state::etcd
