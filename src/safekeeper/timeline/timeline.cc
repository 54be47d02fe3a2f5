#include "safekeeper/timeline/timeline.h"

#include <fmt/format.h>

namespace helium::safekeeper {

Status Timeline::create(const Environment& environment, const std::filesystem::path& dir, const ControlFile& initial) {
  Disk& disk = *environment.disk;
  HELIUM_TRY(disk.make_dirs(dir));
  ControlFile control = initial;
  if (control.flushed_lsn == control.acceptor.start_lsn) {
    // Mark a timeline without WAL as evicted, which means that it has no local segment files. Its first segment is then
    // created on first use.
    control.evicted = true;
    control.clean_close = true;
    control.local_start_lsn = control.acceptor.start_lsn;
  }
  return disk.replace_file(dir / kControlFileName, encode_control_file(control));
}

Result<std::shared_ptr<Timeline>> Timeline::load(const Environment& environment, const std::filesystem::path& dir,
                                                 uint64_t safekeeper_id, Metrics& metrics) {
  HELIUM_ASSIGN(const Bytes file, environment.disk->read_all(dir / kControlFileName));
  Result<ControlFile> control = decode_control_file(file);
  if (!control) return fail(std::move(control).error().context(fmt::format("open timeline '{}'", dir.string())));
  if (control->safekeeper_id != safekeeper_id) {
    return fail(ErrorCode::kInvalid,
                fmt::format("timeline '{}' belongs to safekeeper {} and cannot be used by safekeeper {}", dir.string(),
                            control->safekeeper_id, safekeeper_id));
  }
  // A partial segment file in the timeline's directory means that the previous process died while skipping expired WAL.
  // It may have replaced the control file without syncing the directory, so sync it now.
  if (!control->partial_object.empty() && environment.disk->exists(dir / control->partial_object)) {
    HELIUM_TRY(environment.disk->sync_dir(dir));
  }
  return std::shared_ptr<Timeline>(new Timeline(environment, dir, *control, metrics));
}

Result<std::shared_ptr<Timeline>> Timeline::open(const Environment& environment, const std::filesystem::path& dir,
                                                 uint64_t safekeeper_id, Metrics& metrics) {
  HELIUM_ASSIGN(auto timeline, load(environment, dir, safekeeper_id, metrics));
  HELIUM_TRY(timeline->ensure_recovered());
  return timeline;
}

Timeline::Timeline(const Environment& environment, std::filesystem::path dir, const ControlFile& control,
                   Metrics& metrics)
    : context_{.constants = {.safekeeper_id = control.safekeeper_id,
                             .id = control.id,
                             .pg_version = control.pg_version,
                             .system_id = control.system_id,
                             .start_lsn = control.acceptor.start_lsn},
               .environment = environment,
               .dir = std::move(dir),
               .archive = environment.store ? std::make_unique<WalArchive>(environment.store, control.id) : nullptr,
               .metrics = metrics},
      state_(context_, control),
      control_file_(context_, state_, control),
      wal_(context_, state_, control_file_, listeners_),
      evictor_(context_, state_, control_file_, wal_),
      acceptor_(context_, state_, control_file_, wal_, evictor_, listeners_) {}

RetentionInputs Timeline::retention_inputs() const {
  RetentionInputs inputs = state_.retention_inputs();
  for (const ReaderStatus& reader : listeners_.readers()) inputs.needed_lsns.push_back(reader.received);
  inputs.has_writers = wal_.has_writers();
  inputs.idle_for = wal_.idle_time();
  return inputs;
}

void Timeline::on_peer_progress(const MemberProgress& progress) {
  if (state_.on_peer_progress(progress)) listeners_.notify_all();
}

bool Timeline::advance_backup_lsn(Lsn backup_lsn) {
  if (!state_.advance_backup_lsn(backup_lsn)) return false;
  listeners_.notify_progress();
  return true;
}

void Timeline::advance_remote_consistent_lsn(Lsn lsn) {
  if (state_.advance_remote_consistent_lsn(lsn)) listeners_.notify_progress();
}

void Timeline::stop() {
  state_.set_stopping();
  listeners_.notify_all();
}

void Timeline::wait_for_file_access() {
  const MutexLock write_lock(wal_.write_mutex);
  const MutexLock control_lock(control_file_.mutex);
}

Status Timeline::stop_unless_generation_is_newer(uint64_t generation) {
  {
    const MutexLock write_lock(wal_.write_mutex);  // Excludes a concurrent AcceptorHost::accept().
    if (const uint32_t current = current_generation(); current > generation) {
      return fail(
          ErrorCode::kFenced,
          fmt::format("timeline {} has membership generation {}, which is later than the requested generation {}",
                      to_string(id()), current, generation));
    }
    state_.set_stopping();
  }
  listeners_.notify_all();
  return {};
}

}  // namespace helium::safekeeper
