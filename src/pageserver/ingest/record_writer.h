// RecordWriter collects the new key versions (layer::Put) that one WAL record causes, and then writes them to the layer
// store at the record's end LSN.
//
// The record view passed to start() must stay valid until write(). Data and images are moved into the writer. Not
// thread safe.

#pragma once

#include <span>
#include <vector>

#include "pageserver/layer/store.h"

namespace helium::pageserver {

class RecordWriter {
 public:
  // Starts a new record and discards the collected puts.
  void start(ByteView record) {
    record_ = record;
    puts_.clear();
    owned_.clear();
  }

  // Stores the whole record as a version of `key`. With `will_init`, readers apply it to a page of zeros.
  void put_record(const layer::Key& key, bool will_init) {
    // Assign directly to the new element, which is faster than push_back(): copying a just-written temporary would
    // stall the CPU (failed store-to-load forwarding).
    puts_.emplace_back() = {key, layer::ValueKind::kRecord, will_init, record_};
  }
  // Like put_record(), but stores a shorter record that has the same effect on `key`.
  void put_record_part(const layer::Key& key, bool will_init, Bytes part) {
    puts_.push_back({key, layer::ValueKind::kRecord, will_init, owned_.emplace_back(std::move(part))});
  }
  void put_zero_page(const layer::Key& key) { puts_.push_back({key, layer::ValueKind::kZeroPage, true, {}}); }
  void put_tombstone(const layer::Key& key) { puts_.push_back({key, layer::ValueKind::kTombstone, true, {}}); }
  void put_image(const layer::Key& key, Bytes page) { put_owned(key, layer::ValueKind::kImage, std::move(page)); }
  void put_data(const layer::Key& key, Bytes data) { put_owned(key, layer::ValueKind::kData, std::move(data)); }

  void drop_foreign(const pg::BlockOwnership& ownership) {
    if (ownership.striping.count > 1)
      std::erase_if(puts_, [&](const layer::Put& put) { return !layer::owns_key(ownership, put.key); });
  }
  Status write(layer::TimelineStore& store, Lsn lsn) const {
    if (puts_.empty()) return {};
    return store.writer().write(lsn, puts_);
  }
  std::span<const layer::Put> puts() const { return puts_; }

 private:
  void put_owned(const layer::Key& key, layer::ValueKind kind, Bytes bytes) {
    owned_.push_back(std::move(bytes));
    puts_.push_back({key, kind, true, owned_.back()});
  }

  ByteView record_;
  std::vector<layer::Put> puts_;
  std::vector<Bytes> owned_;  // The buffers keep their addresses when this vector grows.
};

}  // namespace helium::pageserver
