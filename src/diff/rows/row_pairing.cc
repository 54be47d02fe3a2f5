#include "diff/rows/row_pairing.h"

#include <algorithm>
#include <cstdint>
#include <cstdlib>

#include "diff/base/job.h"

namespace helium::diff::rows {
namespace {

// Appends a field so that different keys give different bytes, and so that 9 sorts before 10. No field has a zero byte.
void append_sort_field(std::string_view field, std::string& sort_key) {
  const bool is_number = field.size() < 100 && std::ranges::all_of(field, [](char c) { return c >= '0' && c <= '9'; });
  sort_key += static_cast<char>(is_number ? field.size() : 100);
  sort_key += field;
  sort_key += '\0';
}

// Receives the rows in sorted order, and emits the changes of each key.
class KeyGroup {
 public:
  KeyGroup(const std::function<Status(const RowChange&)>& emit, bool cancels_equal_rows)
      : emit_(emit), cancels_equal_rows_(cancels_equal_rows) {}

  // `sign` is -1 for a row of A and 1 for a row of B.
  Status add(std::string_view line, int64_t sign, std::string_view address, int64_t number) {
    if (!lines_.empty() && lines_.back().text == line && cancels_equal_rows_) {
      lines_.back().count += sign;
      const std::string other = lines_.back().address;
      if (address == other) return {};
      if (sign > 0) lines_.back().address = address;
      return emit_({.change = Change::kUpdate,
                    .id = -number,
                    .old_address = sign < 0 ? address : other,
                    .new_address = sign < 0 ? other : address});
    }
    std::erase_if(lines_, [](const Line& each) { return each.count == 0; });
    // A key has more than two different rows only if its index is corrupt, or if different values print the same text.
    if (lines_.size() == 2) HELIUM_TRY(flush());
    lines_.push_back({std::string(line), sign, std::string(address)});
    return {};
  }

  Status flush() {
    std::erase_if(lines_, [](const Line& each) { return each.count == 0; });
    std::ranges::sort(lines_, {}, &Line::count);
    if (lines_.size() == 2 && lines_[0].count == -1 && lines_[1].count == 1) {
      HELIUM_TRY(emit_({.change = Change::kUpdate,
                        .old_line = lines_[0].text,
                        .new_line = lines_[1].text,
                        .old_address = lines_[0].address,
                        .new_address = lines_[1].address}));
    } else {
      for (const Line& line : lines_) {
        RowChange row{.change = line.count < 0 ? Change::kDelete : Change::kInsert,
                      .count = static_cast<uint64_t>(std::abs(line.count))};
        (line.count < 0 ? row.old_line : row.new_line) = line.text;
        if (line.count > 0) row.new_address = line.address;
        HELIUM_TRY(emit_(row));
      }
    }
    lines_.clear();
    return {};
  }

 private:
  struct Line {
    std::string text;
    int64_t count = 0;  // how many more B has than A
    std::string address;
  };

  const std::function<Status(const RowChange&)>& emit_;
  const bool cancels_equal_rows_;
  std::vector<Line> lines_;
};

}  // namespace

Status RowPairing::add(Side side, std::string_view line, std::string_view address) {
  const auto fields = split_copy_line(line, column_count_);
  if (!fields) return fail(ErrorCode::kInvalid, "the server sent a row with the wrong number of columns");
  if (!database_) {
    HELIUM_ASSIGN(database_, Database::create(""));
    database_->cancel_when(is_canceled);
    HELIUM_TRY(database_->execute("CREATE TABLE rows (sort_key BLOB, line BLOB, sign INTEGER, address BLOB)"));
    HELIUM_ASSIGN(insert_, database_->prepare("INSERT INTO rows VALUES (?, ?, ?, ?)"));
  }
  sort_key_.clear();
  for (const size_t position : key_) append_sort_field((*fields)[position], sort_key_);
  return insert_.run({sort_key_, line, int64_t{side == Side::kA ? -1 : 1}, address});
}

Result<std::string> RowPairing::read_line(int64_t id) {
  HELIUM_ASSIGN(Statement select, database_->prepare("SELECT line FROM rows WHERE rowid = ?"));
  HELIUM_TRY(select.bind({-id}));
  HELIUM_TRY(select.step());
  return std::string(select.text(0));
}

Status RowPairing::finish(const std::function<Status(const RowChange&)>& emit) {
  if (!database_) return {};
  HELIUM_ASSIGN(Statement sorted,
                database_->prepare("SELECT sort_key, line, sign, address, rowid FROM rows ORDER BY 1, 2"));
  KeyGroup group(emit, bug_ != RowsBug::kReportsEqualRows);
  for (std::string current;;) {
    HELIUM_ASSIGN(const bool has_row, sorted.step());
    if (!has_row) return group.flush();
    // Without a key, each different row is a group of its own.
    if (const std::string_view identity = sorted.text(key_.empty() ? 1 : 0); identity != current) {
      HELIUM_TRY(group.flush());
      current = identity;
    }
    HELIUM_TRY(group.add(sorted.text(1), sorted.number(2), sorted.text(3), sorted.number(4)));
  }
}

}  // namespace helium::diff::rows
