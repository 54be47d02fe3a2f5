#include "control/clients/imports.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <thread>

#include "common/base/quantity.h"
#include "common/http/client.h"
#include "common/io/daemon_user.h"
#include "common/io/durable_file.h"
#include "control/clients/storage_api.h"
#include "common/wire/source/import_batch.h"

namespace helium::clients {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr auto kImportPoll = std::chrono::milliseconds(50);
constexpr int kImportPollsPerLine = 40, kPollsForCancel = 200;

std::string import_path(const TenantTimelineId& id) { return timeline_path(id) + "/import"; }

// Lets the pageserver read a directory, but not change it.
Status share_staged_dir(const fs::path& path, const RunAs& pageserver) {
  if (::chown(path.c_str(), 0, pageserver.gid) == 0 && ::chmod(path.c_str(), 0750) == 0) return {};
  return fail_errno(fmt::format("change the owner of '{}'", path.string()), errno);
}

// Makes root the owner of the staged directories, checks that they hold only regular files with one link that root
// does not own, and gives those to the pageserver. Code from the source has run in the copy as PostgreSQL's user and
// may still be running, and it must not trick the pageserver into reading other files. Each directory changes owner
// before it is listed, so its entries cannot change after the check.
Status secure_staged_copy(const fs::path& path, const RunAs& pageserver) {
  struct stat status{};
  if (::lstat(path.c_str(), &status) != 0) return fail_errno(fmt::format("stat '{}'", path.string()), errno);
  if (S_ISREG(status.st_mode) && status.st_uid != 0 && status.st_nlink == 1) {
    if (::lchown(path.c_str(), pageserver.uid, pageserver.gid) == 0) return {};
    return fail_errno(fmt::format("change the owner of '{}'", path.string()), errno);
  }
  if (!S_ISDIR(status.st_mode)) {
    return fail(ErrorCode::kInvalid,
                fmt::format("the imported copy contains '{}', which is not a regular file owned only by PostgreSQL",
                            path.string()),
                "Do not trust this source.");
  }
  HELIUM_TRY(share_staged_dir(path, pageserver));
  std::error_code error;
  for (fs::directory_iterator it(path, error), end; !error && it != end; it.increment(error))
    HELIUM_TRY(secure_staged_copy(it->path(), pageserver));
  if (error) return fail_errno(fmt::format("list '{}'", path.string()), error.value());
  return {};
}

// Sends a directory tree to a pageserver in batches. pageserver/tenant/import_upload.h describes their format.
class ImportSender {
 public:
  // `before_batch` gets the number of bytes sent so far, and can end the transfer with an error.
  ImportSender(HostPort server, std::string path, std::function<Status(uint64_t)> before_batch)
      : server_(std::move(server)), path_(std::move(path)), before_batch_(std::move(before_batch)) {}

  // Returns the number of batches.
  Result<uint64_t> send_tree(const fs::path& root) {
    std::error_code error;
    for (fs::recursive_directory_iterator it(root, error), end; !error && it != end; it.increment(error)) {
      const std::string name = it->path().lexically_relative(root);
      const bool is_dir = fs::is_directory(it->symlink_status(error));
      HELIUM_TRY(is_dir ? add(kDirectory, name, {}) : add_file(it->path(), name));
    }
    if (error) return fail_errno(fmt::format("list '{}'", root.string()), error.value());
    HELIUM_TRY(flush());
    return batches_;
  }

 private:
  using enum wire::ImportEntryKind;

  Status add_file(const fs::path& path, const std::string& name) {
    HELIUM_ASSIGN(const Fd file, open_file(path, O_RDONLY | O_NOFOLLOW));
    struct stat status{};
    if (::fstat(file.get(), &status) != 0) return fail_errno(fmt::format("stat '{}'", path.string()), errno);
    const auto size = static_cast<uint64_t>(status.st_size);
    for (uint64_t offset = 0; offset == 0 || offset < size; offset += wire::kImportBatchBytes) {
      std::string piece(std::min<uint64_t>(size - offset, wire::kImportBatchBytes), '\0');
      HELIUM_TRY(pread_exact(file, std::as_writable_bytes(std::span(piece)), offset));
      HELIUM_TRY(add(offset == 0 ? kFile : kContinuation, name, piece));
    }
    return {};
  }

  Status add(wire::ImportEntryKind kind, const std::string& name, std::string_view content) {
    wire::append_import_entry(batch_, {kind, name, as_bytes(content)});
    return batch_.size() < wire::kImportBatchBytes ? Status() : flush();
  }

  Status flush() {
    HELIUM_TRY(before_batch_(sent_bytes_));
    HELIUM_TRY(http::expect_ok(
        http::request(server_, "POST", fmt::format("{}?batch={}", path_, batches_++), batch_, kBulkTimeout)));
    sent_bytes_ += batch_.size();
    batch_.clear();
    return {};
  }

  const HostPort server_;
  const std::string path_;
  const std::function<Status(uint64_t)> before_batch_;
  std::string batch_;
  uint64_t batches_ = 0, sent_bytes_ = 0;
};

// Sends the staged files unless the tenant's pageserver can read them. Returns the query that starts the import.
Result<std::string> send_staged_copy(const state::ClusterConfig& config, const ImportDir& dir,
                                     const std::function<bool()>& is_canceled,
                                     const std::function<void(const std::string&)>& on_progress) {
  const state::PageserverConfig pageserver = config.pageserver_of(dir.id.tenant);
  if (pageserver.node == config.own_node) return "";
  auto reported_at = std::chrono::steady_clock::now();
  const auto before_batch = [&](uint64_t sent_bytes) -> Status {
    if (const auto now = std::chrono::steady_clock::now(); now - reported_at >= kImportPollsPerLine * kImportPoll) {
      reported_at = now;
      on_progress(fmt::format("Sending the files to pageserver {}: {}", pageserver.id, format_size(sent_bytes)));
    }
    return is_canceled() ? fail(ErrorCode::kCanceled, "the import was interrupted") : Status();
  };
  Result<uint64_t> batches = ImportSender(config.http_address(pageserver), import_path(dir.id) + "/files", before_batch)
                                 .send_tree(dir.path / "pgdata");
  if (batches) return fmt::format("?batches={}", *batches);
  return fail(std::move(batches).error().context(fmt::format("send the files to pageserver {}", pageserver.id)));
}

// Ends the import at the pageserver, and deletes its timeline unless it was recorded as a branch.
Status end_import_at_pageserver(state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_TRY(cluster.refresh());
  const state::TenantConfig* tenant = cluster.config.find_tenant(id.tenant);
  if (tenant == nullptr) return {};
  for (int polls = 0;; ++polls) {
    const Result<json> response = call_pageserver(cluster.config, "DELETE", import_path(id));
    if (!response && response.error().code == ErrorCode::kNotFound) break;
    HELIUM_TRY(response);
    if (polls == kPollsForCancel) return fail(ErrorCode::kTimeout, "the pageserver is still uploading the import");
    if (polls > 0) std::this_thread::sleep_for(kImportPoll);
  }
  if (tenant->find_timeline(id.timeline) != nullptr) return {};
  // Check that the tenant is attached, so that kNotFound below refers to the timeline.
  HELIUM_TRY(call_pageserver(cluster.config, "GET", tenant_path(id.tenant) + "/config"));
  const Result<json> timeline_info = call_pageserver(cluster.config, "GET", timeline_path(id));
  if (timeline_info || timeline_info.error().code != ErrorCode::kNotFound)
    HELIUM_TRY(call_pageserver(cluster.config, "DELETE", timeline_path(id)));
  return {};
}

}  // namespace

fs::path imports_dir(const state::Cluster& cluster) { return cluster.dir() / "imports"; }

fs::path import_dir_path(const state::Cluster& cluster, const TenantTimelineId& id) {
  return imports_dir(cluster) / (to_string(id.tenant) + "-" + to_string(id.timeline));
}

Result<ImportDir> lock_import(const fs::path& path) {
  const std::string name = path.filename().string();
  ImportDir dir{{}, path, {}};
  HELIUM_ASSIGN(dir.id.tenant, parse_tenant_id(name.substr(0, name.find('-'))));
  HELIUM_ASSIGN(dir.id.timeline, parse_timeline_id(name.substr(name.find('-') + 1)));
  HELIUM_ASSIGN(dir.lock, open_file(path, O_RDONLY | O_DIRECTORY));
  if (::flock(dir.lock.get(), LOCK_EX | LOCK_NB) != 0)
    return fail_errno(fmt::format("lock '{}'", path.string()), errno);
  return dir;
}

Result<ImportDir> create_import_dir(const state::Cluster& cluster, const TenantTimelineId& id) {
  const fs::path path = import_dir_path(cluster, id);
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(make_dirs(path / "pgdata"));
  return lock_import(path);
}

Status store_import(const state::ClusterConfig& config, const ImportDir& dir, const std::function<bool()>& is_canceled,
                    const std::function<void(const std::string&)>& on_progress) {
  if (::geteuid() == 0) {
    HELIUM_ASSIGN(const RunAs pageserver, find_storage_user());
    HELIUM_TRY(secure_staged_copy(dir.path / "pgdata", pageserver));
    for (const fs::path& parent : {dir.path, dir.path.parent_path()}) HELIUM_TRY(share_staged_dir(parent, pageserver));
  }
  HELIUM_ASSIGN(const std::string query, send_staged_copy(config, dir, is_canceled, on_progress));
  HELIUM_TRY(call_pageserver(config, "POST", import_path(dir.id) + query));
  for (int polls = 1;; ++polls) {
    std::this_thread::sleep_for(kImportPoll);
    if (is_canceled()) return fail(ErrorCode::kCanceled, "the import was interrupted");
    const Result<json> state = call_pageserver(config, "GET", import_path(dir.id));
    if (!state) return fail(add_hint(state.error(), "Run the import again."));
    if (state->value("state", "") == "done") return {};
    if (state->contains("error")) return fail(ErrorCode::kInvalid, state->value("error", ""));
    if (polls % kImportPollsPerLine != 0) continue;
    const uint64_t done = number_field(*state, "done_bytes"), all = number_field(*state, "all_bytes");
    on_progress(done < all || all == 0 ? fmt::format("Writing layers: {} of {}", format_size(done), format_size(all))
                                       : fmt::format("Finishing and uploading the layers of {}", format_size(all)));
  }
}

Status remove_import(state::Cluster& cluster, const TenantTimelineId& id, const fs::path& path) {
  HELIUM_ASSIGN(const state::WorkLock end_lock, lock_end_of_import(cluster, id.timeline));
  const Status ended = end_import_at_pageserver(cluster, id);
  std::error_code error;
  // A tenant's code may have nested directories so deeply that fs::remove_all() would use up all descriptors.
  if (cluster.config.isolation.enabled)
    (void)process::run_program({"/bin/rm", "-rf", "--", path / "work", path / "pgdata"}, "");
  if (!ended) fs::remove_all(path / "work", error);
  fs::remove_all(ended ? path : path / "pgdata", error);
  if (ended && error) return fail_errno(fmt::format("remove '{}'", path.string()), error.value());
  return ended;
}

}  // namespace helium::clients
