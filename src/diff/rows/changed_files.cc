#include "diff/rows/changed_files.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "common/io/durable_file.h"

namespace helium::diff::rows {

const std::vector<BlockRange>* ChangedFiles::blocks_of(const FileId& id) const {
  static const std::vector<BlockRange> kNoBlocks;
  if (all_blocks) return nullptr;
  const auto found = files.find(id);
  if (found == files.end()) return &kNoBlocks;
  return found->second.is_whole ? nullptr : &found->second.blocks;
}

bool ChangedFiles::may_differ(uint32_t database, uint32_t file) const {
  return all_blocks || std::ranges::any_of(files, [&](const auto& entry) {
           return entry.first.database == database && entry.first.file == file;
         });
}

Result<ChangedFiles> parse_changed_files(const nlohmann::json& response) {
  ChangedFiles changes;
  if (const nlohmann::json& fork = response.at("fork"); !fork.is_null()) {
    changes.fork = {
        .next_xid = fork.at("next_xid"), .next_oid = fork.at("next_oid"), .is_linear = fork.at("is_linear")};
  }
  changes.floor_xid = response.value("floor_xid", uint64_t{0});
  changes.all_blocks = response.at("all_blocks").get<bool>() || !changes.fork;
  for (const nlohmann::json& entry : response.at("files")) {
    ChangedFiles::File& file = changes.files[{entry.at("tablespace"), entry.at("database"), entry.at("file")}];
    file.is_whole = entry.at("whole");
    const nlohmann::json& bounds = entry.at("blocks");
    for (size_t i = 0; i < bounds.size(); i += 2) {
      const BlockRange range{bounds.at(i), bounds.at(i + 1)};
      // Overlapping ranges would report rows twice.
      if (range.end <= range.first || (!file.blocks.empty() && range.first < file.blocks.back().end)) {
        return fail(ErrorCode::kInvalid, "read the changed blocks: the ranges of a file do not ascend");
      }
      file.blocks.push_back(range);
    }
  }
  return changes;
}

Result<ChangedFiles> read_changed_files(const nlohmann::json& job) {
  if (job.value("changed_blocks", nlohmann::json()).is_null()) return ChangedFiles();
  HELIUM_ASSIGN(const std::string text, read_text_file(job.at("changed_blocks").get<std::string>()));
  return parse_changed_files(parse_json(text));
}

}  // namespace helium::diff::rows
