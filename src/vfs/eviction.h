// Which blocks may leave the cache, which of them go first, and how large the cache is. docs/cache.md has the reasons.
// Unit: slots. Pure.

#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <numeric>

#include "pg/rel.h"
#include "vfs/arena.h"
#include "vfs/write_clock.h"

namespace helium::vfs {

enum class Verdict : uint8_t {
  // It stays.
  kUnlogged,
  kMap,   // free space, visibility, an SLRU
  kKept,  // see BlockWord
  kHeld,  // until transactions have ended
  // It leaves.
  kOnceCarried,  // page_carrier.h
  kSoon,  // once storage has caught up
  kWithResidue,
  kNow,
};
inline constexpr std::array<const char*, 4> kReasonsToStay = {"unlogged", "maps", "kept", "held"};

// Of a present block. A file that was made here may be a copy that is not logged yet, or get an init fork yet: so unless the
// verdict is kNow, storage must be seen to have it.
inline Verdict judge(const EntryKey& file, bool is_unlogged, BlockWord word, uint32_t stamp, const Horizon& horizon) {
  if (!word.written()) return Verdict::kNow;
  if (is_unlogged) return Verdict::kUnlogged;
  const auto fork = static_cast<pg::Fork>(file.sub);
  if (file.kind == EntryKind::kSlruFile || fork == pg::Fork::kFsm || fork == pg::Fork::kVm) return Verdict::kMap;
  if (word.kept()) return Verdict::kKept;
  if (horizon.is_settled(stamp)) return Verdict::kNow;
  return horizon.is_logged(stamp) ? Verdict::kWithResidue : Verdict::kSoon;
}

// What one turn over all slots has left in them.
struct Census {
  std::array<uint32_t, kReasonsToStay.size()> stay{};  // by Verdict
  uint32_t soon = 0;
  uint32_t to_carry = 0;  // of those
  uint32_t unread = 0;
  uint32_t hot = 0;

  uint32_t staying() const { return std::accumulate(stay.begin(), stay.end(), 0u); }
  // Hot blocks cool only when they crowd each other: a scan of any length passes through the last quarter.
  bool is_too_hot(uint32_t size) const { return hot > (size - std::min(size, staying())) / 4 * 3; }
};

// However much must stay, a quarter of the budget is there for what comes and goes.
constexpr uint64_t size_needed(uint32_t budget, uint32_t staying) { return uint64_t{staying} + budget / 4; }
constexpr uint32_t margin_for(uint32_t budget) { return std::clamp(budget / 256, 4u, 256u); }

}  // namespace helium::vfs
