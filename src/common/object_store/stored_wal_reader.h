// StoredWalReader reads a timeline's committed WAL from the object store alone, from segments and chunks alike.
//
// It only reads, and safekeepers may upload and remove objects meanwhile. Calls block and return the store's errors,
// or kCorrupt with the object's name if an object is missing or damaged. The records are not checked here. The class is
// not thread safe.

#pragma once

#include <optional>
#include <string>

#include "common/object_store/wal_dir.h"

namespace helium {

class StoredWalReader {
 public:
  // Lists the timeline's objects. No WAL before `from` may be read. `store` must outlive the reader.
  static Result<StoredWalReader> open(ObjectStore& store, const TenantTimelineId& id, Lsn from = {});

  // Returns the end of the last object, even if there is a gap before it, or 0 if there is no object.
  Lsn stored_lsn() const;
  // Returns true if the store has WAL after `lsn`, but not the WAL that begins there.
  bool has_gap_at(Lsn lsn) const;
  // Returns the start of the first gap from `lsn` on, if an unfinished parallel upload explains it. The WAL ends there.
  std::optional<Lsn> unfinished_upload_from(Lsn lsn) const;

  struct Piece {
    std::string key;  // The object from which the WAL was read.
    Bytes wal;        // Not empty. It may end inside a record.
  };
  // Returns the WAL from `lsn` to the end of an object, or nullopt if the store has no WAL after `lsn` or the
  // upload of that WAL is unfinished.
  Result<std::optional<Piece>> read(Lsn lsn);
  // Returns the last chunk, which has the latest stored term history, unless it ends at or before `lsn`.
  Result<std::optional<WalChunk>> last_chunk_after(Lsn lsn);

 private:
  StoredWalReader(ObjectStore& store, const TenantTimelineId& id, Lsn from)
      : store_(store), id_(id), from_(from), dir_(store, id) {}
  // Lists the objects again. Returns true if they have changed.
  Result<bool> refresh();
  bool has_segment_object(Lsn lsn) const;
  Result<WalChunk> get_chunk(WalRange range) const;
  Result<Piece> read_listed(Lsn lsn) const;  // Returns kNotFound if no listed object has the WAL, or it was removed.
  Error object_error(const std::string& key, Error error) const;

  ObjectStore& store_;
  const TenantTimelineId id_;
  const Lsn from_;
  const WalDir dir_;
  WalDir::Content content_;
  Lsn proven_lsn_;  // See WalDir::proven_lsn().
};

}  // namespace helium
