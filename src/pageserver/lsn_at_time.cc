#include "pageserver/lsn_at_time.h"

#include "pageserver/format.h"

namespace helium::pageserver {
namespace {

constexpr Timestamp kPostgresEpoch = std::chrono::sys_days(std::chrono::year(2000) / 1 / 1);

// Of the last transaction that ended up to `lsn`. The first release noted none at other positions: those are stepped over,
// down to `floor`.
Result<std::optional<Timestamp>> time_at(const layer::TimelineStore& store, Lsn lsn, Lsn floor) {
  while (true) {
    HELIUM_ASSIGN(const auto stored, store.get_latest(layer::Key::wal_position(), lsn));
    if (!stored) return std::nullopt;
    HELIUM_ASSIGN(const WalPosition position, decode_wal_position(stored->bytes));
    if (position.time != 0) return kPostgresEpoch + std::chrono::microseconds(std::min(position.time, INT64_MAX / 2));
    if (stored->lsn <= floor) return std::nullopt;
    lsn = Lsn(stored->lsn.bytes() - 1);
  }
}

}  // namespace

Result<Lsn> lsn_at_time(const Timeline& timeline, Timestamp time) {
  if (!timeline.inherits_all()) return fail(timeline.waits_for_ancestor());
  const layer::TimelineStore& store = *timeline.store();
  const Lsn first = timeline.oldest_lsn();
  HELIUM_ASSIGN(std::optional<Timestamp> begins, time_at(store, first, first));
  if (!begins) {
    HELIUM_ASSIGN(const auto stored, store.get_latest(layer::Key::checkpoint(), first));
    HELIUM_ASSIGN(const pg::Checkpoint checkpoint,
                  pg::decode_checkpoint(stored ? stored->bytes.view() : ByteView(), timeline.pg_version()));
    begins = Timestamp(std::chrono::seconds(checkpoint.time));
  }
  if (time < *begins) {
    return fail(ErrorCode::kLsnTooOld,
                fmt::format("{} lies before the window of history of timeline {}, which begins at {} ({}){}",
                            format_timestamp(time), timeline.id().timeline, format_timestamp(*begins), first,
                            timeline.ancestor() && first == timeline.start_lsn()
                                ? "; name its ancestor (after a restore: the backup) to go further back"
                                : ""));
  }
  Lsn in_time = first;
  for (Lsn too_late = timeline.readable_lsn() + 1; too_late - in_time > 1;) {
    const Lsn middle = in_time + (too_late - in_time) / 2;
    HELIUM_ASSIGN(const std::optional<Timestamp> then, time_at(store, middle, in_time));
    (then && *then > time ? too_late : in_time) = middle;
  }
  HELIUM_ASSIGN(const auto position, store.get_latest(layer::Key::wal_position(), in_time));
  return position ? std::max(position->lsn, first) : first;
}

}  // namespace helium::pageserver
