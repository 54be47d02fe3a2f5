#include "compute/vfs/preload/postgres/statistics.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <algorithm>

#include "common/base/bytes.h"
#include "compute/vfs/preload/postgres/server_version.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

// Calls a function that every server exports. Its signature is deduced from the argument types.
template <typename Returned, typename... Arguments>
Returned call(const char* name, Arguments... arguments) {
  Returned (*function)(Arguments...);
  find_symbol(function, name);
  return function(arguments...);
}

const char* setting(const char* name) {
  const char* value = call<const char*>("GetConfigOption", name, true, false);
  return value != nullptr ? value : "";
}

// PostgreSQL's function also sets a "shut down" flag, which only assertions check.
void write_cumulative_statistics() {
  void (*write)(int code, uintptr_t);
  find_symbol(write, "pgstat_before_server_shutdown");
  if (write != nullptr && strcmp(setting("debug_assertions"), "off") == 0) write(0, 0);
}

// --- pg_stat_statements: its own writer is not exported, and would delete the query texts ---

constexpr size_t kKeySize = 24;

// pgssSharedState starts with its lock and ends with the totals. The lock is a pointer up to PostgreSQL 18, and a
// padded LWLock since 19.
struct StatementsState {
  void* lock = nullptr;  // Null if the extension's library is not loaded.
  const std::byte* totals = nullptr;
};

StatementsState attach_state() {
  const bool has_lock_inside = server_version() >= 19;
  const size_t size = (has_lock_inside ? 128 : sizeof(void*)) + 40 + kStatementsTotalsSize;
  bool found = false;
  auto* state = call<std::byte*>("ShmemInitStruct", "pg_stat_statements", size, &found);
  // Without the extension, the first call has created the structure, and it is all zeros.
  if (!found || load<uint64_t>(state) == 0) return {};
  return {has_lock_inside ? state : load<void*>(state), state + size - kStatementsTotalsSize};
}

// Returns the extension's hash table, or null if its entries do not have this layout.
void* attach_statements(const StatementsLayout& layout) {
  constexpr int kElementsAndBlobs = 0x08 | 0x20;
  constexpr size_t kSizesAt = 800;  // Byte offset of the fields keysize and entrysize in PostgreSQL's HASHHDR.
  constexpr const char* kName = "pg_stat_statements hash";
  // HASHCTL consists of 8-byte fields. PostgreSQL 19 removed three before keysize and entrysize, and added one after
  // them.
  const bool is_19 = server_version() >= 19;
  const size_t key_size_field = is_19 ? 1 : 4, header_field = is_19 ? 9 : 11;
  uintptr_t control[12] = {};
  control[key_size_field] = kKeySize;
  control[key_size_field + 1] = layout.entry_size;
  const long max_entries = atol(setting("pg_stat_statements.max"));
  void* const table = is_19
                          ? call<void*>("ShmemInitHash", kName, max_entries, &control, kElementsAndBlobs)
                          : call<void*>("ShmemInitHash", kName, max_entries, max_entries, &control, kElementsAndBlobs);
  const auto* header = reinterpret_cast<const std::byte*>(control[header_field]);
  if (load<size_t>(header + kSizesAt) == kKeySize && load<size_t>(header + kSizesAt + 8) == layout.entry_size)
    return table;
  dprintf(2, "libhelium_vfs: unrecognized build of pg_stat_statements: its statistics are not saved\n");
  return nullptr;
}

// Copies a query text, including its terminating zero.
bool copy_text(int texts, off_t offset, int32_t length, FILE* out) {
  char buffer[8192];
  for (int64_t left = int64_t{length} + 1; left > 0;) {
    const ssize_t bytes_read = REAL(pread)(texts, buffer, std::min(sizeof buffer, static_cast<size_t>(left)), offset);
    if (bytes_read <= 0) return false;
    fwrite(buffer, 1, static_cast<size_t>(bytes_read), out);
    offset += bytes_read;
    left -= bytes_read;
  }
  return length >= 0;
}

// Under the shared lock, the set of entries and their texts do not change, but the counters may.
bool dump_statements(const StatementsLayout& layout, const StatementsState& state, void* table, FILE* out) {
  constexpr int kShared = 1, kTries = 200;
  for (int round = 0; !call<bool>("LWLockConditionalAcquire", state.lock, kShared); pause_briefly(round++))
    if (round == kTries) return false;
  const int texts = REAL(open)("pg_stat_tmp/pgss_query_texts.stat", O_RDONLY | O_CLOEXEC);
  const uint32_t head[] = {layout.file_magic, layout.version};
  fwrite(head, sizeof head, 1, out);
  const auto count = call<int64_t>("hash_get_num_entries", table);
  fwrite(&count, server_version() >= 19 ? sizeof(int64_t) : sizeof(int32_t), 1, out);  // little-endian
  bool is_complete = true;
  void* scan[8];  // Space for a HASH_SEQ_STATUS.
  call<void>("hash_seq_init", &scan, table);
  while (const auto* entry = call<const std::byte*>("hash_seq_search", &scan)) {
    fwrite(entry, layout.entry_size, 1, out);
    is_complete = is_complete &&
                  copy_text(texts, load<off_t>(entry + layout.text_at), load<int32_t>(entry + layout.text_at + 8), out);
  }
  fwrite(state.totals, kStatementsTotalsSize, 1, out);
  call<void>("LWLockRelease", state.lock);
  if (texts >= 0) REAL(close)(texts);
  return is_complete && ferror(out) == 0;
}

void write_statements() {
  constexpr const char* kPartial = "pg_stat_tmp/pg_stat_statements.partial";
  const auto version = static_cast<uint32_t>(server_version() * 100);
  const StatementsLayout* layout = std::ranges::find(kStatementsLayouts, version, &StatementsLayout::version);
  if (layout == std::end(kStatementsLayouts) || strcmp(setting("pg_stat_statements.save"), "on") != 0) return;
  const StatementsState state = attach_state();
  // The pg_stat_statements settings are set, but the extension's library is not loaded.
  if (state.lock == nullptr) return;
  static void* const table = attach_statements(*layout);
  FILE* const out = table != nullptr ? REAL(fopen)(kPartial, "we") : nullptr;
  if (out == nullptr) return;
  const bool dumped = dump_statements(*layout, state, table, out);
  if (fclose(out) == 0 && dumped) REAL(rename)(kPartial, "pg_stat_tmp/pg_stat_statements.stat");
}

}  // namespace

void write_statistics() {
  write_cumulative_statistics();
  write_statements();
}

}  // namespace helium::vfs
