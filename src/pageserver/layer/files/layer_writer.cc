#include "pageserver/layer/files/layer_writer.h"

#include "common/base/check.h"
#include "pageserver/layer/format/key_filter.h"

namespace helium::layer {
namespace {

constexpr size_t kWriteSize = 1 << 20;

}  // namespace

LayerWriter::LayerWriter(std::shared_ptr<Disk> disk, std::filesystem::path path, std::unique_ptr<WritableFile> file)
    : disk_(std::move(disk)), path_(std::move(path)), file_(std::move(file)) {}

LayerWriter::~LayerWriter() {
  if (finished_) return;
  file_.reset();
  (void)disk_->remove_file(path_);  // If this fails, the next open() removes the file, because no index lists it.
}

Result<std::unique_ptr<LayerWriter>> LayerWriter::create(std::shared_ptr<Disk> disk, const std::filesystem::path& path,
                                                         const LayerRange& range, CompressionOptions compression) {
  HELIUM_ASSIGN(auto file, disk->create_file(path));
  std::unique_ptr<LayerWriter> writer(new LayerWriter(std::move(disk), path, std::move(file)));
  writer->header_.range = range;
  writer->compression_ = compression;
  const Bytes header_placeholder(kLayerHeaderSize);
  HELIUM_TRY(writer->append(header_placeholder));
  return writer;
}

Status LayerWriter::add(const Position& position, ValueKind kind, bool will_init, ByteView value, uint64_t share_id) {
  CHECK(header_.range.may_hold(position.key, position.lsn));
  CHECK(header_.entry_count == 0 || last_ < position);
  const bool is_full = block_.raw_size() + value.size() > compression_.block_bytes ||
                       (block_.raw_size() >= compression_.key_boundary_bytes && position.key != last_.key);
  if (!block_.empty() && is_full) HELIUM_TRY(close_block());

  if (header_.entry_count == 0 || position.key != last_.key) {
    key_hashes_.push_back(position.key.hash());
    ++header_.key_count;
  }
  ++header_.entry_count;
  last_ = position;
  if (block_.empty()) block_first_ = position;

  const bool share = share_id != 0 && value.size() >= kSharedValueSizeMin;
  if (share) {
    if (const auto found = shared_.find(share_id); found != shared_.end()) {
      const SharedValue& target = found->second;
      CHECK(target.value_size == value.size());
      const BlockRef block =
          target.block_index == leaves_.size() ? BlockRef{file_offset_, 0} : leaves_[target.block_index].block;
      block_.add_reference(position, kind, will_init, target.value_size, {block, target.value_offset});
      return {};
    }
  }
  const uint32_t value_offset = block_.add(position, kind, will_init, value);
  if (share) shared_[share_id] = {leaves_.size(), value_offset, static_cast<uint32_t>(value.size())};
  return {};
}

Status LayerWriter::close_block() {
  const ByteView raw = block_.finish();
  const size_t size = seal_block(raw, file_offset_, compression_.codec, reserve_buffer(kBlockHeaderSize + raw.size()));
  leaves_.push_back({block_first_, {file_offset_, static_cast<uint32_t>(size)}});
  return advance(size);
}

Status LayerWriter::append(ByteView bytes) {
  std::copy(bytes.begin(), bytes.end(), reserve_buffer(bytes.size()).begin());
  return advance(bytes.size());
}

MutableByteView LayerWriter::reserve_buffer(size_t size) {
  if (buffer_.size() < buffered_ + size) buffer_.resize(buffered_ + size);
  return MutableByteView(buffer_).subspan(buffered_, size);
}

Status LayerWriter::advance(size_t size) {
  buffered_ += size;
  file_offset_ += size;
  return buffered_ >= kWriteSize ? flush_buffer() : Status();
}

Status LayerWriter::flush_buffer() { return file_->append(ByteView(buffer_).first(std::exchange(buffered_, 0))); }

Result<LayerHeader> LayerWriter::finish() {
  CHECK(header_.entry_count > 0 && !finished_);
  if (!block_.empty()) HELIUM_TRY(close_block());
  header_.block_count = static_cast<uint32_t>(leaves_.size());
  header_.index_offset = file_offset_;
  const BuiltIndex index = build_index(leaves_);
  header_.index_pages = index.page_count;
  header_.index_levels = index.levels;
  HELIUM_TRY(append(index.pages));
  header_.filter_offset = file_offset_;
  const Bytes filter = build_filter(key_hashes_);
  header_.filter_pages = static_cast<uint32_t>(filter.size() / kFilterPageSize);
  HELIUM_TRY(append(filter));
  header_.file_size = file_offset_;
  HELIUM_TRY(flush_buffer());
  HELIUM_TRY(file_->write_at(0, encode_layer_header(header_)));
  HELIUM_TRY(file_->sync());
  file_.reset();
  finished_ = true;
  return header_;
}

}  // namespace helium::layer
