#include "control/store/etcd/state_log.h"

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <sstream>
#include <utility>

#include "common/base/ids.h"

namespace helium::state::etcd {
namespace {

constexpr const char* kHeadKey = "helium/head";
constexpr const char* kLeaderKey = "helium/leader";
constexpr const char* kSnapshotKey = "helium/snapshot";
constexpr size_t kPartBytes = 256 << 10;  // etcd refuses a request of more than 1.5 MB.
constexpr int64_t kCommitsPerRead = 32;   // The response must stay below the HTTP client's limit of 16 MB.
constexpr auto kAppendTimeout = std::chrono::seconds(6);

std::string log_key(Revision revision) { return fmt::format("helium/log/{:020}", revision); }
std::string parts_prefix(Revision revision) { return fmt::format("helium/parts/{:020}", revision); }

Result<EntryHeader> parse_entry_header(const std::string& entry) {
  std::istringstream line(entry.substr(0, entry.find('\n')));
  EntryHeader header;
  if (entry.contains('\n') && line >> header.revision >> header.nonce >> header.parts) return header;
  return fail(ErrorCode::kCorrupt, "etcd has a malformed entry of the state");
}

int64_t number_in(const KeyValue& found) {
  int64_t number = 0;
  std::istringstream(found.value) >> number;
  return number;
}

Status write_as_leader(const Client& client, Epoch epoch, std::vector<nlohmann::json> writes) {
  if (epoch == 0) return not_the_leader();
  HELIUM_ASSIGN(const TransactionResult result, client.run({{created_at(kLeaderKey, epoch)}, std::move(writes)}));
  return result.has_succeeded ? Status() : not_the_leader();
}

// Returns the entry for `changes`, after writing its parts if it needs any. They have no effect without the entry.
Result<std::string> prepare_entry(const Client& client, Epoch epoch, const RecordChanges& changes, size_t inline_max) {
  const std::string text = encode_changes(changes);
  const EntryHeader header{changes.revision, random_u64(),
                           text.size() <= inline_max ? 0 : (text.size() + kPartBytes - 1) / kPartBytes};
  for (size_t part = 0; part < header.parts; ++part)
    HELIUM_TRY(
        write_as_leader(client, epoch, {put(header.part_key(part), text.substr(part * kPartBytes, kPartBytes))}));
  return encode_entry(header, header.parts == 0 ? text : "");
}

Result<RecordChanges> read_entry(const Client& client, const std::string& entry) {
  return decode_entry(entry, [&](const std::string& key) -> Result<std::string> {
    HELIUM_ASSIGN(const TransactionResult result, client.run({.on_success = {get(key)}}));
    if (result.found[0].empty()) return fail(ErrorCode::kUnavailable, "a new snapshot has replaced the state in etcd");
    return result.found[0][0].value;
  });
}

}  // namespace

std::string EntryHeader::part_key(size_t part) const {
  return fmt::format("{}/{}/{}", parts_prefix(revision), nonce, part);
}

std::string encode_entry(const EntryHeader& header, const std::string& text) {
  return fmt::format("{} {} {}\n{}", header.revision, header.nonce, header.parts, text);
}

Result<RecordChanges> decode_entry(const std::string& entry,
                                   const std::function<Result<std::string>(const std::string& key)>& read_part) {
  HELIUM_ASSIGN(const EntryHeader header, parse_entry_header(entry));
  std::string text = entry.substr(entry.find('\n') + 1);
  for (size_t part = 0; part < header.parts; ++part) {
    HELIUM_ASSIGN(const std::string bytes, read_part(header.part_key(part)));
    text += bytes;
  }
  HELIUM_ASSIGN(RecordChanges changes, decode_changes(text));
  if (changes.revision != header.revision)
    return fail(ErrorCode::kCorrupt, fmt::format("etcd's entry for revision {} of the state contains revision {}",
                                                 header.revision, changes.revision));
  return changes;
}

Status check_external_etcd(const ExternalEtcd& etcd, bool has_state) {
  HELIUM_TRY(decode_external(encode_external(etcd)));
  const Client client(etcd);
  HELIUM_ASSIGN(const int64_t lease, client.grant_lease(std::chrono::seconds(30)));
  HELIUM_ASSIGN(const TransactionResult result,
                client.run({.on_success = {get(kHeadKey), put("helium/check", "", lease)}}));
  (void)client.revoke_lease(lease);  // Otherwise it expires.
  if (!has_state || !result.found[0].empty()) return {};
  return fail(ErrorCode::kInvalid, fmt::format("this etcd does not have the cluster's state under '{}'", etcd.prefix),
              "Pass the URLs of the etcd cluster that the other control nodes use.");
}

std::unexpected<Error> not_the_leader() {
  return fail(ErrorCode::kUnavailable, "this control node is not the leader, so it cannot change the cluster",
              "Try again. 'helium node list' shows the leader.");
}

Result<LogStatus> read_status(const Client& client) {
  HELIUM_ASSIGN(const TransactionResult result,
                client.run({.on_success = {get(kHeadKey), get(kSnapshotKey), get(kLeaderKey)}}));
  LogStatus status;
  status.etcd_revision = result.revision;
  for (const KeyValue& each : result.found[0]) status.head = number_in(each);
  for (const KeyValue& each : result.found[1]) status.snapshot = number_in(each);
  for (const KeyValue& each : result.found[2])
    status.leader = Leader{static_cast<NodeId>(number_in(each)), each.create_revision, each.lease};
  return status;
}

void wait_for_new_status(const Client& client, const LogStatus& status, Timeout timeout) {
  client.wait_for_change(kHeadKey, std::string(kLeaderKey) + '\0', status.etcd_revision, timeout);
}

Result<Leader> campaign(const Client& client, NodeId node, std::chrono::seconds lease_duration) {
  HELIUM_ASSIGN(const int64_t lease, client.grant_lease(lease_duration));
  HELIUM_ASSIGN(const TransactionResult result,
                client.run({{created_at(kLeaderKey, 0)}, {put(kLeaderKey, std::to_string(node), lease)}}));
  if (!result.has_succeeded) return fail(ErrorCode::kExists, "another control node is the leader");
  return Leader{node, result.revision, lease};
}

Status append_commit(const Client& client, Epoch epoch, const RecordChanges& changes) {
  if (epoch == 0) return not_the_leader();
  HELIUM_ASSIGN(const std::string entry, prepare_entry(client, epoch, changes, kPartBytes));
  const std::string key = log_key(changes.revision);
  const Transaction transaction{
      {created_at(kLeaderKey, epoch), has_value(kHeadKey, std::to_string(changes.revision - 1))},
      {put(kHeadKey, std::to_string(changes.revision)), put(key, entry)},
      {get(key), get(kLeaderKey)}};
  // A repetition is safe, because the conditions hold only once. It finds the entry if an earlier attempt succeeded.
  const auto deadline = std::chrono::steady_clock::now() + kAppendTimeout;
  for (bool was_sent = false;; ::usleep(50'000)) {  // Unlike sleep_for(), usleep() is allowed under the cluster lock.
    const Result<TransactionResult> result = client.run(transaction);
    if (result) {
      if (result->has_succeeded || (!result->found[0].empty() && result->found[0][0].value == entry)) return {};
      if (result->found[1].empty() || result->found[1][0].create_revision != epoch) return not_the_leader();
      return fail(ErrorCode::kExists, "control.db is not at the same revision as etcd", "Try again.");
    }
    was_sent |= result.error().code != ErrorCode::kUnavailable;
    if (!was_sent) return fail(result.error());
    if (std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kTimeout, "the change may or may not have been stored: " + result.error().message,
                  result.error().hint);
  }
}

Result<std::vector<RecordChanges>> read_commits_after(const Client& client, Revision revision) {
  HELIUM_ASSIGN(const TransactionResult result,
                client.run({.on_success = {get(log_key(revision + 1), log_key(revision + 1 + kCommitsPerRead)),
                                           get(kSnapshotKey)}}));
  const std::vector<KeyValue>&log = result.found[0], &snapshot = result.found[1];
  const bool has_next = !log.empty() && log[0].key == log_key(revision + 1);
  std::vector<RecordChanges> commits;
  if (!has_next && (snapshot.empty() || number_in(snapshot[0]) <= revision)) return commits;
  for (const KeyValue& each : has_next ? log : snapshot) {
    HELIUM_ASSIGN(RecordChanges changes, read_entry(client, each.value));
    commits.push_back(std::move(changes));
  }
  return commits;
}

Status create_log(const Client& client, Epoch epoch, const RecordChanges& state) {
  HELIUM_ASSIGN(const std::string entry, prepare_entry(client, epoch, state, 0));
  return write_as_leader(client, epoch,
                         {remove_range(log_key(0), log_key(INT64_MAX)), put(kSnapshotKey, entry),
                          put(kHeadKey, std::to_string(state.revision))});
}

// The commits since the previous snapshot stay, so that a follower which is slightly behind needs no snapshot.
Status replace_snapshot(const Client& client, Epoch epoch, const RecordChanges& state) {
  HELIUM_ASSIGN(const LogStatus status, read_status(client));
  if (state.revision <= status.snapshot) return {};
  HELIUM_ASSIGN(const std::string entry, prepare_entry(client, epoch, state, 0));
  return write_as_leader(client, epoch,
                         {put(kSnapshotKey, entry), remove_range(log_key(0), log_key(status.snapshot + 1)),
                          remove_range(parts_prefix(0), parts_prefix(status.snapshot + 1))});
}

}  // namespace helium::state::etcd
