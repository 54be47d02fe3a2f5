#include "compute/agent/standby/static_wal.h"

#include "common/base/log.h"

namespace helium::agent {

Status StaticWal::claim() {
  Result<Lsn> leased = lease_.acquire(spec_.lsn, stop_.get_token());
  if (leased) {
    lsn_ = leased->bytes();
    return {};
  }
  if (leased.error().code == ErrorCode::kLsnTooOld) {
    leased.error().hint = "An endpoint retains its LSN only while it runs. Create the endpoint again at a later LSN, "
                          "or use a branch to retain an LSN permanently.";
  }
  return fail(std::move(leased).error());
}

Status StaticWal::start(const LocalFiles&, vfs::CacheServer&, PageClient&) {
  const auto renew = [this] {
    const Status renewed = lease_.renew(start_lsn());
    if (renewed) return;
    log::error("could not renew the LSN lease", {{"error", renewed.error()}});
    events_.on_restart_needed();  // The next run fails to get a lease and reports why.
  };
  renewer_ = PeriodicTask(std::chrono::seconds(1), PeriodicTask::FirstRun::kAfterInterval, renew, stop_.get_token());
  return {};
}

}  // namespace helium::agent
