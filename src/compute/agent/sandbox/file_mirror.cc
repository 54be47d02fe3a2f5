#include "compute/agent/sandbox/file_mirror.h"

#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/base/log_file.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "common/wire/agent_heartbeat.h"
#include "common/wire/proxy_link.h"
#include "common/wire/token_access.h"
#include "common/wire/unclean_stop.h"
#include "compute/agent/saved_state/saved_settings.h"

namespace helium::agent {
namespace {

struct MirroredFile {
  const char* name;
  size_t bytes_max;
  bool outlives_run;
};
constexpr MirroredFile kMirroredFiles[] = {{kDisabledSettingsFile, 1 << 20, true},
                                           {kRejectedSettingsFile, 1 << 20, true},
                                           {kSavedSettingsFile, 1 << 20, true},
                                           {wire::kClaimsKeyFile, wire::kClaimsKeyBytes, true},
                                           {wire::kRolesCopy, wire::kRolesCopyBytes, false},
                                           {wire::kCatalogCopy, wire::kCatalogCopyBytes, false},
                                           {wire::kHeartbeatFile, wire::kHeartbeatBytesMax, false},
                                           {wire::kSubscriberFile, 0, true},
                                           {wire::kUncleanStopFile, 4096, false},
                                           {"fenced", 4096, false},
                                           {"elected", 4096, false}};
constexpr const char* kMirroredLog = "postgres.log";
constexpr size_t kCostOfSyncBytes = 64 << 10;
constexpr off_t kLogStepBytes = 1 << 20;

Result<Fd> create_for_tenant(const std::filesystem::path& path, std::string_view content, uid_t owner) {
  HELIUM_ASSIGN(Fd file, open_file(path, O_CREAT | O_EXCL | O_RDWR, 0600));
  HELIUM_TRY(pwrite_all(file, as_bytes(content), 0));
  if (::fchown(file.get(), owner, owner) != 0) return fail_errno("change the owner of " + path.string(), errno);
  return file;
}

}  // namespace

Status FileMirror::start(uid_t owner) {
  const auto copy_in = [&](const char* name) -> Status {
    const Result<std::string> text = read_text_file(name);
    if (!text) return text.error().code == ErrorCode::kNotFound ? Status() : fail(text.error());
    HELIUM_TRY(create_for_tenant(inside_ / name, *text, owner));
    return {};
  };
  HELIUM_TRY(copy_in("endpoint.json"));
  for (const MirroredFile& file : kMirroredFiles) {
    if (file.outlives_run)
      HELIUM_TRY(copy_in(file.name));
    else
      ::unlink(file.name);
  }
  HELIUM_ASSIGN(inner_log_, create_for_tenant(inside_ / kMirroredLog, "", owner));
  HELIUM_ASSIGN(outer_log_, open_file(kMirroredLog, O_CREAT | O_WRONLY | O_APPEND, 0600));
  // The kernel limits the inotify instances of each user, by default to 128. So this one counts for the tenant.
  if (::seteuid(owner) != 0) return fail_errno("change the user", errno);
  events_ = Fd(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  if (::seteuid(0) != 0) return fail_errno("change the user", errno);
  if (::inotify_add_watch(events_.get(), inside_.c_str(), IN_CREATE | IN_MODIFY | IN_ATTRIB | IN_MOVE | IN_DELETE) < 0)
    return fail_errno("watch the files of the sandbox", errno);
  return {};
}

void FileMirror::read_events() {
  alignas(inotify_event) char buffer[16 << 10];
  ssize_t size = 0;
  for (int round = 0; round < 512 && (size = ::read(events_.get(), buffer, sizeof(buffer))) > 0; ++round) {
    for (const char* at = buffer; at < buffer + size;) {
      const auto* event = reinterpret_cast<const inotify_event*>(at);
      for (const MirroredFile& file : kMirroredFiles) {
        if ((event->mask & IN_Q_OVERFLOW) != 0 || (event->len > 0 && std::string_view(event->name) == file.name))
          changed_.insert(file.name);
      }
      at += sizeof(inotify_event) + event->len;
    }
  }
}

Result<size_t> FileMirror::copy_out(const std::string& name, size_t bytes_max) const {
  const Result<std::string> text = read_untrusted_file(inside_ / name, bytes_max);
  if (!text) {
    if (::unlink(name.c_str()) != 0 || name == wire::kHeartbeatFile) return 0;
    HELIUM_TRY(sync_dir("."));  // Outdated roles must not return after a power failure.
    return kCostOfSyncBytes;
  }
  if (name == wire::kHeartbeatFile) {  // It need not be durable.
    HELIUM_ASSIGN(const Fd file, open_file(name, O_CREAT | O_TRUNC | O_WRONLY));
    HELIUM_TRY(pwrite_all(file, as_bytes(*text), 0));
    return text->size();
  }
  HELIUM_TRY(write_durable(name, as_bytes(*text)));
  return text->size() + kCostOfSyncBytes;
}

size_t FileMirror::copy_log() {
  const off_t size = ::lseek(inner_log_.get(), 0, SEEK_END);
  if (size == log_offset_) return 0;
  // If the tenant writes faster than its log may be copied, the older part is dropped.
  log_offset_ = std::clamp<off_t>(log_offset_, size - static_cast<off_t>(kLogFileBytes), size);
  std::string text(size - log_offset_, '\0');
  if (!pread_exact(inner_log_, std::as_writable_bytes(std::span(text)), log_offset_)) return 0;
  [[maybe_unused]] const ssize_t written = ::write(outer_log_.get(), text.data(), text.size());
  rotate_shared_log(kMirroredLog);
  log_offset_ = size;
  // The end stays, because the agent reads it if PostgreSQL fails.
  const off_t old_bytes = (size / kLogStepBytes - 1) * kLogStepBytes;
  if (old_bytes > 0 && ::fallocate(inner_log_.get(), FALLOC_FL_COLLAPSE_RANGE, 0, old_bytes) == 0)
    log_offset_ -= old_bytes;
  return text.size();
}

size_t FileMirror::copy_changes() {
  read_events();
  size_t bytes = copy_log();
  for (const MirroredFile& file : kMirroredFiles) {
    if (!changed_.contains(file.name)) continue;
    const Result<size_t> copied = copy_out(file.name, file.bytes_max);
    if (copied) changed_.erase(file.name);
    bytes += copied.value_or(file.bytes_max);
  }
  return bytes;
}

}  // namespace helium::agent
