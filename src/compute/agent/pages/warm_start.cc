#include "compute/agent/pages/warm_start.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "common/base/log.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/unlogged_lsn.h"

namespace helium::compute {
namespace {

std::filesystem::path local_control_path() { return std::filesystem::path(kPgdata) / "global" / "pg_control"; }

Result<pg::ControlFile> read_local_control(int pg_version) {
  HELIUM_ASSIGN(const Bytes bytes, read_file(local_control_path()));
  return pg::ControlFile::parse(bytes, pg_version);
}

Status check_seal(const vfs::CacheSeal& kept, const vfs::CacheSeal& now) {
  if (kept == now) return {};
  if (kept.timeline != now.timeline) return fail(ErrorCode::kInvalid, "the saved cache belongs to another timeline");
  if (kept.lsn == now.lsn) return fail(ErrorCode::kInvalid, "the saved cache belongs to another history of the "
                                                            "timeline");
  return fail(ErrorCode::kInvalid,
              fmt::format("the timeline has changed since the stop: from {} to {}", to_string(kept.lsn), to_string(now.lsn)));
}

}  // namespace

Status WarmStart::try_to_adopt(const vfs::CacheSeal& now, vfs::CacheServer& cache) const {
  if (spec_.warmth.starts_cold) return fail(ErrorCode::kCanceled, "a cold start was requested");
  Result<vfs::KeptFolder> kept = vfs::KeptFolder::open(kKeptCache);
  if (!kept && kept.error().code == ErrorCode::kNotFound) return fail(ErrorCode::kNotFound, "no cache was saved");
  if (!kept) return fail(std::move(kept).error());
  HELIUM_TRY(check_seal(kept->manifest().head().seal, now));
  HELIUM_ASSIGN(const pg::ControlFile control, read_local_control(spec_.pg_version));
  HELIUM_ASSIGN(const Fd file, open_file(local_control_path(), O_WRONLY));
  HELIUM_TRY(pwrite_all(file, pg::encode_with_unlogged_lsn(control, spec_.pg_version, kept->manifest().head().unlogged_lsn), 0));
  return cache.adopt(std::move(*kept));
}

void WarmStart::adopt(Lsn start_lsn, const FileNeeds& notes, vfs::CacheServer& cache) {
  const Status adopted = try_to_adopt({spec_.timeline.timeline, start_lsn, notes.cache_token}, cache);
  if (adopted) return log::info("warm start: reusing the saved cache", {{"adopted_bytes", cache.metrics().adopted_bytes}});
  why_cold_ = adopted.error().message;
  log::info("cold start: the cache is empty", {{"why", why_cold_}});
  discard_kept_cache(".");
}

void WarmStart::prewarm(const FileNeeds& notes, vfs::CacheServer& cache) const {
  const bool is_asked = spec_.warmth.prewarms;
  if (!is_asked && (spec_.warmth.starts_cold || why_cold_.empty() || notes.hot_blocks.empty())) return;
  if (notes.hot_blocks.empty()) return log::info("nothing to prewarm: no endpoint has saved its hot blocks yet");
  Result<vfs::HotBlocks> hot = vfs::decode_hot_blocks(notes.hot_blocks);
  if (!hot) return log::warn("could not read the list of hot blocks, skipping prewarm", {{"error", hot.error()}});
  if (is_asked || hot->timeline == spec_.timeline.timeline) cache.prewarm(std::move(*hot));
}

bool WarmStart::keep(const vfs::CacheSeal& seal, vfs::CacheServer& cache) const {
  log::info("saving the cache for the next start", {{"present_bytes", cache.metrics().present_bytes}});
  const Result<pg::ControlFile> control = read_local_control(spec_.pg_version);
  const Status kept = control ? cache.keep(kKeptCache, seal, pg::unlogged_lsn(*control)) : Status(fail(control.error()));
  if (kept) {
    log::info("saved the cache", {{"lsn", seal.lsn}});
    return true;
  }
  log::warn("could not save the cache: the next start will be cold, with empty unlogged tables", {{"error", kept.error()}});
  discard_kept_cache(".");
  return false;
}

}  // namespace helium::compute
