#include "diff/merge/rows/enum_labels.h"

#include <strings.h>

#include "diff/base/quote.h"

namespace helium::diff::merge {
namespace {

std::string array_element(const std::string& label) {
  const bool is_plain = !label.empty() && ::strcasecmp(label.c_str(), "NULL") != 0 &&
                        label.find_first_of("\"\\{}, \t\n\r\v\f") == label.npos;
  if (is_plain) return label;
  const std::string array = array_text({label});
  return array.substr(1, array.size() - 2);
}

}  // namespace

Value rename_labels(const Value& value, const schema::RenamedLabels& labels) {
  if (!value || labels.names.empty()) return value;
  const auto renamed = [&](const std::string& label) {
    return labels.names.contains(label) ? labels.names.at(label) : label;
  };
  if (!labels.is_array) return renamed(*value);
  const std::string& text = *value;
  std::string result = text.substr(0, text.find('{'));  // The array's bounds may come first.
  for (size_t at = result.size(); at < text.size();) {
    if (text[at] == '{' || text[at] == '}' || text[at] == ',') {
      result += text[at++];
      continue;
    }
    std::string label;
    const bool is_quoted = text[at] == '"';
    for (at += is_quoted; at < text.size() && (is_quoted ? text[at] != '"' : text[at] != ',' && text[at] != '}'); ++at)
      label += text[text[at] == '\\' && at + 1 < text.size() ? ++at : at];
    at += is_quoted;
    result += !is_quoted && label == "NULL" ? label : array_element(renamed(label));
  }
  return result;
}

}  // namespace helium::diff::merge
