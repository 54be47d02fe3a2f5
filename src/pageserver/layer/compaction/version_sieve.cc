#include "pageserver/layer/compaction/version_sieve.h"

namespace helium::layer {

Status VersionSieve::add(const Key& key, Version version, uint64_t share_id) {
  if (key != key_ || version.lsn > seen_at_) {
    HELIUM_TRY(pass_on(key != key_));
    key_ = key;
    seen_at_ = rules_.retention.next_retained({key, key.next()}, version.lsn);
  }
  if (seen_at_ >= rules_.hidden_from) return {};
  if (version.will_init) waiting_.clear();
  chain_ = version.will_init ? 0 : chain_ + 1;
  waiting_.emplace_back(std::move(version), share_id);
  return {};
}

Status VersionSieve::pass_on(bool ends_key) {
  uint64_t bytes = 0;
  for (const auto& [version, share_id] : waiting_) bytes += kEntryHeaderSize + version.bytes.size();
  const bool wants_image =
      (waiting_.size() > 1 && bytes > kPageBytes) || (ends_key && !waiting_.empty() && chain_ >= rules_.chain_records);
  if (wants_image && key_.is_block() && seen_at_ <= rules_.last_lsn && rules_.interpreter != nullptr) {
    if (const Result<Bytes> page = rules_.interpreter->page(key_, seen_at_)) {
      waiting_ = {{Version{waiting_.back().first.lsn, ValueKind::kImage, true, SharedBytes::copy_of(*page)}, 0}};
      chain_ = 0;
      ++images_;
    } else if (page.error().code == ErrorCode::kUnavailable) {
      rules_.interpreter = nullptr;  // Create no more images, because each would also wait for the object store.
    }
  }
  for (const auto& [version, share_id] : waiting_) HELIUM_TRY(output_.add(key_, version, share_id));
  waiting_.clear();
  if (ends_key) chain_ = 0;
  return {};
}

}  // namespace helium::layer
