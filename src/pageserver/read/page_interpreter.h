// PageInterpreter gives a timeline's layer store the PostgreSQL knowledge that compaction and garbage collection need
// (pageserver/layer/interpreter.h). Thread safe.

#pragma once

#include "pageserver/layer/interpreter.h"
#include "pageserver/read/page_reader.h"

namespace helium::pageserver {

class PageInterpreter final : public layer::Interpreter {
 public:
  PageInterpreter(const PageReader& reader, std::function<bool()> is_ancestor_ready)
      : reader_(reader), is_ancestor_ready_(std::move(is_ancestor_ready)) {}

  bool is_ready() const override { return is_ancestor_ready_(); }
  Result<Bytes> page(const layer::Key& key, Lsn at) const override { return reader_.reconstruct_page(key, at); }
  bool can_replace_by_image(const layer::Key& key, ByteView record) const override;
  Result<layer::LiveBlocks> live_blocks(const layer::KeyRange& sizes, Lsn at) const override;
  Result<std::vector<layer::RetainedPoint>> copy_source_points(const layer::RetainedPoint& point) const override;

 private:
  const PageReader& reader_;
  const std::function<bool()> is_ancestor_ready_;
};

}  // namespace helium::pageserver
