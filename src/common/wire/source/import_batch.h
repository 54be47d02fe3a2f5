// The batches in which a pageserver receives the files of an import. docs/protocols/follower.md has the layout. Pure.

#pragma once

#include <string>
#include "common/base/bytes.h"
#include "common/base/text/fields.h"

namespace helium::wire {

enum class ImportEntryKind : uint8_t {
  kDirectory = 0,
  kFile = 1,
  kContinuation = 2,  // Appends to the last file.
  kLargeFile = 3,     // A relation file of a base backup. It and its continuations have whole pages.
  kBackupEnd = 4,     // The content is a BackupEnd as JSON.
};

inline constexpr size_t kImportBatchBytes = 4 << 20;  // A sender ends a batch when it has reached this size.

struct ImportEntry {
  ImportEntryKind kind;
  std::string path;  // Relative to the data directory.
  ByteView content;
};

inline void append_import_entry(std::string& batch, const ImportEntry& entry) {
  ByteWriter header;
  header.u8(static_cast<uint8_t>(entry.kind));
  header.text(entry.path);
  header.u32(static_cast<uint32_t>(entry.content.size()));
  batch.append(as_text(header.view())).append(as_text(entry.content));
}

// The caller must check `in.failed()`, the kind and the path. The content points into the reader's bytes.
inline ImportEntry read_import_entry(ByteReader& in) {
  return {ImportEntryKind(in.u8()), std::string(in.text()), in.blob()};
}

// What the control plane knows when a base backup begins.
struct BackupStart {
  Lsn start_lsn{};         // The end of the record before the backup's redo position.
  uint64_t system_id = 0;  // The one that Helium has chosen.
  int pg_version = 0;
  bool has_checksums = false;
  std::vector<std::string> safekeepers{};  // As "host:port".
};
HELIUM_REQUIRED_FIELDS(BackupStart, start_lsn, system_id, pg_version, has_checksums, safekeepers)

// What the follower has learned from the backup's WAL.
struct BackupEnd {
  Lsn end_lsn{};                      // The copy is consistent from here on.
  Lsn previous_record{};              // The start of the record that ends at BackupStart::start_lsn.
  std::vector<uint8_t> checkpoint{};  // The main data of the backup's checkpoint record.
};
HELIUM_REQUIRED_FIELDS(BackupEnd, end_lsn, previous_record, checkpoint)

}  // namespace helium::wire
