#include "control/store/etcd/replica.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <string>

#include "common/io/durable_file.h"
#include "control/store/etcd/state_log.h"

namespace helium::state::etcd {
namespace {

std::filesystem::path replica_file(const std::filesystem::path& dir) { return member_dir(dir) / "replica"; }
std::filesystem::path epoch_file(const std::filesystem::path& dir) { return member_dir(dir) / "epoch"; }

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

}  // namespace helium::state::etcd
