// Applier takes the messages of one stream, and writes their rows in the open transaction of the target.
//
// It buffers about 16 MB of rows and 64 MB of keys. Errors: those of write_changes(). One thread uses it.

#pragma once

#include <map>
#include <vector>
#include "follower/logical/row_writer.h"

namespace helium::follower::logical {

// How a table gets its new rows.
enum class Treatment {
  kApply,          // The changes in the stream are written.
  kRefetch,        // The stream only tells which rows have changed. They are read from a snapshot.
  kCopyIfChanged,  // The stream only tells whether any row has changed.
  kCompare,        // The stream is ignored. The table is copied if it differs from the snapshot.
  kCopy,
};

// Chooses the treatment of a table that has gone from `before` to `after`. It is pure.
Treatment choose_treatment(const Table& before, const Table& after, bool has_stream);

class Applier {
 public:
  struct Entry {
    const Table* table = nullptr;             // As the target has it. It must outlive the applier.
    Treatment treatment = Treatment::kApply;  // It becomes kCopy if the changes do not fit.
    TextRows changed_keys{};                  // For kRefetch.
    std::vector<RowChange> pending{};
    std::vector<size_t> key{};  // The positions of the key's columns in the stream's tuples.
    size_t width = SIZE_MAX;    // The size of those tuples.
  };

  explicit Applier(Session& target) : target_(target) {}

  // Changes of tables without an entry are ignored.
  std::map<uint32_t, Entry>& entries() { return entries_; }
  Status take(Message& message);
  Status flush();
  bool has_failed_table() const { return has_failed_table_; }

 private:
  bool take_change(Entry& entry, RowChange& change);
  void require_copy(Entry& entry);

  Session& target_;
  std::map<uint32_t, Entry> entries_;
  size_t pending_bytes_ = 0, key_bytes_ = 0;
  bool has_failed_table_ = false;
};

}  // namespace helium::follower::logical
