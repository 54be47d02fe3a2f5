#include "pageserver/layer/compaction/version_filter.h"
#include "pageserver/layer/read_tier.h"

namespace helium::layer {

Status VersionFilter::add(const Key& key, Version version, uint64_t share_id) {
  if (key != key_ || version.lsn > visible_at_) {
    HELIUM_TRY(flush_buffer(key != key_));
    key_ = key;
    visible_at_ = options_.retention.next_retained({key, key.next()}, version.lsn);
  }
  if (visible_at_ >= options_.shadowed_from) return {};
  if (version.will_init) buffered_.clear();
  // A page whose redo fails can have any number of records.
  if (buffered_bytes_ > 4 << 20) HELIUM_TRY(write_buffer());
  buffered_bytes_ = (buffered_.empty() ? 0 : buffered_bytes_) + sizeof(buffered_[0]) + version.bytes.size();
  chain_length_ = version.will_init ? 0 : chain_length_ + 1;
  buffered_.emplace_back(std::move(version), share_id);
  return {};
}

Status VersionFilter::flush_buffer(bool ends_key) {
  uint64_t bytes = 0;
  for (const auto& [version, share_id] : buffered_) bytes += kEntryHeaderSize + version.bytes.size();
  const bool needs_image = (buffered_.size() > 1 && bytes > kPageBytes) ||
                           (ends_key && !buffered_.empty() && chain_length_ >= options_.max_chain_records);
  if (needs_image && key_.is_block() && visible_at_ <= options_.last_lsn && options_.interpreter != nullptr &&
      (buffered_.size() > 1 || options_.interpreter->can_replace_by_image(key_, buffered_[0].first.bytes))) {
    if (const Result<Bytes> page = options_.interpreter->page(key_, visible_at_)) {
      buffered_ = {{Version{buffered_.back().first.lsn, ValueKind::kImage, true, SharedBytes::copy_of(*page)}, 0}};
      chain_length_ = 0;
      ++images_;
    } else if (page.error().code == ErrorCode::kUnavailable && ReadTierLimit::includes(ReadTier::kObjectStore)) {
      // The object store is unavailable. Stop creating page images, because each further attempt would wait for it too.
      options_.interpreter = nullptr;
    }
  }
  if (ends_key) chain_length_ = 0;
  return write_buffer();
}

Status VersionFilter::write_buffer() {
  for (const auto& [version, share_id] : buffered_) HELIUM_TRY(output_.add(key_, version, share_id));
  buffered_.clear();
  return {};
}

}  // namespace helium::layer
