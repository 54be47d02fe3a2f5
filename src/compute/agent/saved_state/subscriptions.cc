#include "compute/agent/saved_state/subscriptions.h"

#include <fcntl.h>
#include <unistd.h>

#include "common/base/log.h"
#include "compute/agent/server/catalog.h"
#include "common/io/durable_file.h"
#include "compute/vfs/preload/postgres/launcher.h"

namespace helium::agent {
namespace {

// This statement disables the subscriptions that a branch inherited from its parent. It skips those whose replication
// origin has progress: a branch does not inherit origins, so such a subscription was created on the branch itself.
constexpr const char* kDetach = R"(
  UPDATE pg_subscription SET subenabled = false, subslotname = NULL
  WHERE NOT EXISTS (SELECT FROM pg_replication_origin_status WHERE external_id = 'pg_' || oid) RETURNING subname)";

// A relation map is a magic number, a count, and pairs of oid and file number (relmapper.c).
Result<uint32_t> file_of_pg_subscription(ByteView shared_map) {
  constexpr uint32_t kPgSubscription = 6100;
  ByteReader in(shared_map);
  in.u32();
  for (uint32_t remaining = in.u32(); remaining > 0 && !in.failed(); --remaining) {
    const uint32_t oid = in.u32(), relnode = in.u32();
    if (oid == kPgSubscription) return relnode;
  }
  return fail(ErrorCode::kCorrupt, "global/pg_filenode.map has no entry for pg_subscription");
}

}  // namespace

Result<bool> block_subscriptions(const std::filesystem::path& pgdata, PageClient& client, Lsn lsn) {
  HELIUM_ASSIGN(const Bytes map, read_file(pgdata / "global/pg_filenode.map"));
  HELIUM_ASSIGN(const uint32_t relnode, file_of_pg_subscription(map));
  const wire::RelInfoRequest request{0, pg::kGlobalTablespace, 0, relnode, {lsn, lsn}};
  HELIUM_ASSIGN(const auto forks, client.call<wire::RelInfoReply>(request));
  if (forks.nblocks[0] == 0u) return false;
  HELIUM_TRY(open_file(pgdata / vfs::kLauncherHold, O_CREAT | O_WRONLY, 0600));
  return true;
}

Status detach_subscriptions(const std::filesystem::path& pgdata, const HostPort& postgres) {
  HELIUM_ASSIGN(PgConnection connection, connect_without_logging(postgres));
  HELIUM_ASSIGN(const auto rows, connection.query(kDetach));
  for (const auto& row : rows)
    log::info("disabled an inherited subscription and cleared its slot name", {{"subscription", row[0]}});
  ::unlink((pgdata / vfs::kLauncherHold).c_str());
  return {};
}

bool may_have_subscriptions(const std::filesystem::path& pgdata, const vfs::CacheInspector& cache) {
  const Result<uint32_t> relnode =
      file_of_pg_subscription(read_file(pgdata / "global/pg_filenode.map").value_or(Bytes()));
  return relnode && cache.nblocks(pg::RelTag{pg::kGlobalTablespace, 0, *relnode}) > 0u;
}

}  // namespace helium::agent
