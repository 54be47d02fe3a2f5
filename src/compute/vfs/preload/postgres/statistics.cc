#include "compute/vfs/preload/postgres/statistics.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <algorithm>

#include "common/base/bytes.h"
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

struct StatementsLayout {
  uint32_t file_magic;
  uint32_t version;  // PostgreSQL's major version times 100, as the statistics file stores it.
  size_t entry_size;
  size_t text_at;  // Byte offset, within a hash table entry, of the query text's file offset (u64) and length (i32).
};
constexpr StatementsLayout kLayouts[] = {{0x20201227, 1400, 280, 256},
                                         {0x20220408, 1500, 360, 336},
                                         {0x20220408, 1600, 360, 336},
                                         {0x20220408, 1700, 408, 368},
                                         {0x20220408, 1800, 432, 392}};
constexpr size_t kKeySize = 24;

struct StatementsState {  // Mirrors pg_stat_statements' pgssSharedState.
  void* lock;
  std::byte other[40];
  std::byte totals[16];
};

// Returns the extension's hash table, or null if its entries do not have this layout.
void* attach_statements(const StatementsLayout& layout) {
  constexpr int kElementsAndBlobs = 0x08 | 0x20;
  constexpr size_t kSizesAt = 800;  // Byte offset of the fields keysize and entrysize in PostgreSQL's HASHHDR.
  struct {                          // HASHCTL
    long sizes[4];
    size_t key_size, entry_size;
    void* functions_and_context[5];
    const std::byte* header;
  } control{{}, kKeySize, layout.entry_size, {}, nullptr};
  const long max_entries = atol(setting("pg_stat_statements.max"));
  void* const table =
      call<void*>("ShmemInitHash", "pg_stat_statements hash", max_entries, max_entries, &control, kElementsAndBlobs);
  if (load<size_t>(control.header + kSizesAt) == kKeySize &&
      load<size_t>(control.header + kSizesAt + 8) == layout.entry_size)
    return table;
  dprintf(
      2,
      "libhelium_vfs: unrecognized build of pg_stat_statements: its statistics are saved only at a clean shutdown\n");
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
  const uint32_t head[] = {layout.file_magic, layout.version,
                           static_cast<uint32_t>(call<long>("hash_get_num_entries", table))};
  fwrite(head, sizeof head, 1, out);
  bool is_complete = true;
  void* scan[8];  // Space for a HASH_SEQ_STATUS.
  call<void>("hash_seq_init", &scan, table);
  while (const auto* entry = call<const std::byte*>("hash_seq_search", &scan)) {
    fwrite(entry, layout.entry_size, 1, out);
    is_complete = is_complete &&
                  copy_text(texts, load<off_t>(entry + layout.text_at), load<int32_t>(entry + layout.text_at + 8), out);
  }
  fwrite(state.totals, sizeof state.totals, 1, out);
  call<void>("LWLockRelease", state.lock);
  if (texts >= 0) REAL(close)(texts);
  return is_complete && ferror(out) == 0;
}

void write_statements() {
  constexpr const char* kPartial = "pg_stat_tmp/pg_stat_statements.partial";
  const auto version = static_cast<uint32_t>(atoi(setting("server_version_num")) / 100);
  const StatementsLayout* layout = std::ranges::find(kLayouts, version, &StatementsLayout::version);
  if (layout == std::end(kLayouts) || strcmp(setting("pg_stat_statements.save"), "on") != 0) return;
  bool found = false;
  const auto* state =
      call<const StatementsState*>("ShmemInitStruct", "pg_stat_statements", sizeof(StatementsState), &found);
  // The pg_stat_statements settings are set, but the extension's library is not loaded.
  if (!found || state->lock == nullptr) return;
  static void* const table = attach_statements(*layout);
  FILE* const out = table != nullptr ? REAL(fopen)(kPartial, "we") : nullptr;
  if (out == nullptr) return;
  const bool dumped = dump_statements(*layout, *state, table, out);
  if (fclose(out) == 0 && dumped) REAL(rename)(kPartial, "pg_stat_tmp/pg_stat_statements.stat");
}

}  // namespace

void write_statistics() {
  write_cumulative_statistics();
  write_statements();
}

}  // namespace helium::vfs
