#include "compute/agent/pages/warm_start.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "common/base/log.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/unlogged_lsn.h"

namespace helium::agent {
namespace {

std::filesystem::path local_control_path() { return std::filesystem::path(kPgdata) / "global" / "pg_control"; }

Result<pg::ControlFile> read_local_control(int pg_version) {
  HELIUM_ASSIGN(const Bytes bytes, read_file(local_control_path()));
  return pg::ControlFile::parse(bytes, pg_version);
}

Status check_seal(const vfs::CacheSeal& saved, const vfs::CacheSeal& current) {
  if (saved == current) return {};
  if (saved.timeline != current.timeline)
    return fail(ErrorCode::kInvalid, "the saved cache belongs to another timeline");
  if (saved.lsn == current.lsn)
    return fail(ErrorCode::kInvalid, "the saved cache belongs to another history of the "
                                     "timeline");
  return fail(ErrorCode::kInvalid, fmt::format("the timeline has changed since the stop: from {} to {}",
                                               to_string(saved.lsn), to_string(current.lsn)));
}

}  // namespace

Status WarmStart::try_to_adopt(const vfs::CacheSeal& current, vfs::CacheServer& cache) const {
  if (spec_.warm_start.starts_cold) return fail(ErrorCode::kCanceled, "a cold start was requested");
  Result<vfs::SavedCacheDir> saved = vfs::SavedCacheDir::open(kSavedCache);
  if (!saved && saved.error().code == ErrorCode::kNotFound) return fail(ErrorCode::kNotFound, "no cache was saved");
  if (!saved) return fail(std::move(saved).error());
  HELIUM_TRY(check_seal(saved->manifest().head().seal, current));
  HELIUM_ASSIGN(const pg::ControlFile control, read_local_control(spec_.pg_version));
  HELIUM_ASSIGN(const Fd file, open_file(local_control_path(), O_WRONLY));
  HELIUM_TRY(pwrite_all(
      file, pg::encode_with_unlogged_lsn(control, spec_.pg_version, saved->manifest().head().unlogged_lsn), 0));
  return cache.adopt(std::move(*saved));
}

void WarmStart::adopt(Lsn start_lsn, const FileRequirements& requirements, vfs::CacheServer& cache) {
  const Status adopted = try_to_adopt({spec_.timeline.timeline, start_lsn, requirements.cache_token}, cache);
  if (adopted)
    return log::info("warm start: reusing the saved cache", {{"adopted_bytes", cache.metrics().adopted_bytes}});
  why_cold_ = adopted.error().message;
  log::info("cold start: the cache is empty", {{"why", why_cold_}});
  discard_saved_cache(".");
}

void WarmStart::prewarm(const FileRequirements& requirements, vfs::CacheServer& cache) const {
  const bool is_requested = spec_.warm_start.prewarms;
  if (!is_requested && (spec_.warm_start.starts_cold || why_cold_.empty() || requirements.hot_blocks.empty())) return;
  if (requirements.hot_blocks.empty()) return log::info("nothing to prewarm: no endpoint has saved its hot blocks yet");
  Result<vfs::HotBlocks> hot = vfs::decode_hot_blocks(requirements.hot_blocks);
  if (!hot) return log::warn("could not read the list of hot blocks, skipping prewarm", {{"error", hot.error()}});
  if (is_requested || hot->timeline == spec_.timeline.timeline) cache.prewarm(std::move(*hot));
}

bool WarmStart::save(const vfs::CacheSeal& seal, vfs::CacheServer& cache) const {
  log::info("saving the cache for the next start", {{"present_bytes", cache.metrics().present_bytes}});
  const Result<pg::ControlFile> control = read_local_control(spec_.pg_version);
  const Status saved =
      control ? cache.save(kSavedCache, seal, pg::unlogged_lsn(*control)) : Status(fail(control.error()));
  if (saved) {
    log::info("saved the cache", {{"lsn", seal.lsn}});
    return true;
  }
  log::warn("could not save the cache: the next start will be cold, with empty unlogged tables",
            {{"error", saved.error()}});
  discard_saved_cache(".");
  return false;
}

}  // namespace helium::agent
