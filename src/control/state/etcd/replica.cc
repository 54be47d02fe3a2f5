#include "control/state/etcd/replica.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <string>

#include "common/io/durable_file.h"
#include "control/state/etcd/state_log.h"

namespace helium::state::etcd {
namespace {

std::filesystem::path replica_file(const std::filesystem::path& dir) { return member_dir(dir) / "replica"; }
std::filesystem::path epoch_file(const std::filesystem::path& dir) { return member_dir(dir) / "epoch"; }

std::unexpected<Error> etcd_lacks_commits(Revision revision) {
  return fail(ErrorCode::kCorrupt, fmt::format("etcd does not have revision {} of the state", revision),
              "This node's etcd member has lost data. Remove the node, and let it join again with an empty directory.");
}

}  // namespace

// An unexpected error counts as yes, because a replica must never commit without etcd.
bool is_replica(const std::filesystem::path& dir) {
  return ::access(replica_file(dir).c_str(), F_OK) == 0 || (errno != ENOENT && errno != ENOTDIR && errno != EACCES);
}

Status mark_as_replica(const std::filesystem::path& dir) {
  return write_durable(replica_file(dir), as_bytes(std::string("control.db is a replica of the state in etcd.\n")));
}

Result<Fd> share_epoch(const std::filesystem::path& dir, int64_t epoch) {
  HELIUM_ASSIGN(Fd file, open_file(epoch_file(dir), O_CREAT | O_WRONLY, 0600));
  HELIUM_TRY(pwrite_all(file, as_bytes(fmt::format("{:020}\n", epoch)), 0));
  struct flock whole_file{};
  whole_file.l_type = F_WRLCK;
  if (::fcntl(file.get(), F_OFD_SETLK, &whole_file) != 0) return fail_errno("lock etcd/epoch", errno);
  return file;
}

int64_t shared_epoch(const std::filesystem::path& dir) {
  const Result<Fd> file = open_file(epoch_file(dir), O_RDONLY);
  struct flock whole_file{};
  whole_file.l_type = F_RDLCK;
  if (!file || ::fcntl(file->get(), F_OFD_GETLK, &whole_file) != 0 || whole_file.l_type == F_UNLCK) return 0;
  return std::strtoll(read_text_file(epoch_file(dir)).value_or("").c_str(), nullptr, 10);
}

Status confirm_leadership(const std::filesystem::path& dir) {
  if (!is_replica(dir)) return {};
  const Epoch epoch = shared_epoch(dir);
  if (epoch == 0) return not_the_leader();
  HELIUM_ASSIGN(const LogStatus status, read_status(Client(dir)));
  return status.leader && status.leader->epoch == epoch ? Status() : not_the_leader();
}

Status move_to_etcd(const std::filesystem::path& dir, SqliteRecordStore& store) {
  return store.with_commits_blocked([&](const RecordChanges& state) -> Status {
    if (is_replica(dir)) return {};
    HELIUM_TRY(create_log(Client(dir), shared_epoch(dir), state));
    return mark_as_replica(dir);
  });
}

Status catch_up_to(const std::filesystem::path& dir, SqliteRecordStore& store, Revision head) {
  while (true) {
    HELIUM_ASSIGN(const Revision revision, store.revision());
    if (revision >= head) return {};
    HELIUM_ASSIGN(const std::vector<RecordChanges> commits, read_commits_after(Client(dir), revision));
    if (commits.empty()) return etcd_lacks_commits(revision + 1);
    for (const RecordChanges& changes : commits) HELIUM_TRY(store.follow(changes));
  }
}

Status catch_up(const std::filesystem::path& dir, SqliteRecordStore& store) {
  // Read the store first. Each of its commits was in etcd before.
  HELIUM_ASSIGN(const Revision revision, store.revision());
  HELIUM_ASSIGN(const LogStatus status, read_status(Client(dir)));
  if (!status.head || *status.head < revision) return etcd_lacks_commits(revision);
  return catch_up_to(dir, store, *status.head);
}

}  // namespace helium::state::etcd
