#include "diff/rows/table_filter.h"

#include <utility>

namespace helium::diff::rows {

TableFilter::TableFilter(std::string text) : text_(std::move(text)), parts_(1) {
  bool is_quoted = false;
  for (size_t i = 0; i < text_.size(); ++i) {
    const char c = text_[i];
    if (c == '"' && is_quoted && text_[i + 1] == '"') {
      parts_.back() += text_[++i];
    } else if (c == '"') {
      is_quoted = !is_quoted;
    } else if (c == '.' && !is_quoted) {
      parts_.emplace_back();
    } else {
      parts_.back() += !is_quoted && c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    }
  }
}

bool TableFilter::selects(const Relation& relation) const {
  if (text_ == relation.name || text_ == relation.display_name()) return true;
  return parts_.back() == relation.name && (parts_.size() == 1 || (parts_.size() == 2 && parts_[0] == relation.schema));
}

}  // namespace helium::diff::rows
