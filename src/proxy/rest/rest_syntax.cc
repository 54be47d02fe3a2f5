#include "proxy/rest/rest_syntax.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>

namespace helium::proxy {
namespace {

// These limits bound the time that a request's translation takes.
constexpr int kRestDepthMax = 8;
constexpr size_t kRestPathStepsMax = 32, kRestEmbeddedTablesMax = 64;

class RestScanner {
 public:
  explicit RestScanner(std::string_view text) : whole_(text), rest_(text) {}

  [[noreturn]] void expected(std::string_view what) const {
    throw RestError{400, "PGRST100", fmt::format("could not parse \"{}\"", whole_),
                    fmt::format("expected {} at character {}", what, whole_.size() - rest_.size() + 1)};
  }
  bool peek(std::string_view word) const { return rest_.starts_with(word); }
  bool accept(std::string_view word) {
    if (!peek(word)) return false;
    rest_.remove_prefix(word.size());
    return true;
  }
  void expect(std::string_view word) {
    if (!accept(word)) expected(fmt::format("\"{}\"", word));
  }
  void expect_end() const {
    if (!rest_.empty()) expected("the end");
  }
  std::string remainder() { return take(rest_.size()); }

  // Reads letters, digits and underscores.
  std::string word() {
    const auto end = std::ranges::find_if(rest_, [](unsigned char c) { return !std::isalnum(c) && c != '_'; });
    if (end == rest_.begin()) expected("a word");
    return take(static_cast<size_t>(end - rest_.begin()));
  }
  std::string name() {
    if (peek("\"")) return quoted();
    const size_t size = std::min({rest_.find_first_of(",.:()!*\""), rest_.find("->"), rest_.size()});
    if (size == 0) expected("a name");
    return take(size);
  }
  RestField field() {
    RestField field{name()};
    while (accept("->")) {
      if (field.path.size() == kRestPathStepsMax) expected("a shorter JSON path");
      const bool as_text = accept(">");
      field.path.push_back({name(), as_text});
    }
    return field;
  }
  // Reads a value in a list. A value that contains a comma or a parenthesis must be in quotes, braces or parentheses.
  std::string list_value() {
    if (peek("\"")) return quoted();
    if (!peek("{") && !peek("(")) return take(std::min(rest_.find_first_of(",)"), rest_.size()));
    int depth = 0;
    bool is_quoted = false;
    for (size_t i = 0; i < rest_.size(); ++i) {
      const char c = rest_[i];
      if (is_quoted && c == '\\') ++i;
      if (c == '"') is_quoted = !is_quoted;
      if (!is_quoted) depth += (c == '{' || c == '(') - (c == '}' || c == ')');
      if (depth == 0) return take(i + 1);
    }
    expected("a closing bracket");
  }
  template <typename Item>
  auto comma_separated(Item item) {
    std::vector<decltype(item())> items;
    do items.push_back(item());
    while (accept(","));
    return items;
  }

 private:
  std::string take(size_t size) {
    std::string text(rest_.substr(0, size));
    rest_.remove_prefix(size);
    return text;
  }
  std::string quoted() {
    expect("\"");
    std::string text;
    while (!accept("\"")) {
      accept("\\");
      if (rest_.empty()) expected("a closing quote");
      text += take(1);
    }
    return text;
  }

  const std::string_view whole_;
  std::string_view rest_;
};

RestSelection scan_output(RestScanner& in, int depth, size_t& table_count) {
  if (depth > kRestDepthMax) in.expected("fewer levels of embedded tables");
  if (in.accept("*")) return {.field = {"*"}};
  RestSelection output{.field = in.field()};
  if (!in.peek("::") && in.accept(":")) {
    output.alias = output.field.column;
    output.field = in.field();
  }
  if (output.alias.empty())
    output.alias = output.field.path.empty() ? output.field.column : output.field.path.back().key;
  if (in.accept("::")) {
    output.cast = in.word();
    return output;
  }
  while (in.accept("!")) {
    std::string word = in.name();
    if (word == "inner")
      output.is_inner = true;
    else if (word != "left")
      output.hint = std::move(word);
  }
  if (!output.is_inner && output.hint.empty() && !in.peek("(")) return output;
  in.expect("(");
  if (++table_count > kRestEmbeddedTablesMax) in.expected("fewer embedded tables");
  output.is_table = true;
  if (!in.peek(")")) output.outputs = in.comma_separated([&] { return scan_output(in, depth + 1, table_count); });
  in.expect(")");
  return output;
}

// Reads `not.op(modifier).`, which precedes the value of a comparison.
RestFilter scan_comparison(RestScanner& in, RestField field) {
  RestFilter filter{.is_negated = in.accept("not."), .field = std::move(field)};
  filter.op = in.word();
  if (filter.op == "and" || filter.op == "or") in.expected("a comparison");
  if (in.accept("(")) {
    filter.modifier = in.word();
    in.expect(")");
  }
  in.expect(".");
  return filter;
}

RestFilter scan_operands(RestScanner& in, std::string_view name, int depth);

RestFilter scan_operand(RestScanner& in, int depth) {
  while (in.accept(" ")) {
  }
  for (const std::string name : {"and", "or", "not.and", "not.or"}) {
    if (in.peek(name + "(") && in.accept(name)) return scan_operands(in, name, depth + 1);
  }
  RestField field = in.field();
  in.expect(".");
  RestFilter filter = scan_comparison(in, std::move(field));
  filter.value = in.list_value();
  return filter;
}

RestFilter scan_operands(RestScanner& in, std::string_view name, int depth) {
  if (depth > kRestDepthMax) in.expected("fewer levels of \"and\" and \"or\"");
  RestFilter filter{.op = name.ends_with("or") ? "or" : "and", .is_negated = name.starts_with("not.")};
  in.expect("(");
  filter.operands = in.comma_separated([&] { return scan_operand(in, depth); });
  in.expect(")");
  return filter;
}

template <typename Scan>
auto scan_all(std::string_view text, Scan scan) {
  RestScanner in(text);
  auto result = scan(in);
  in.expect_end();
  return result;
}

}  // namespace

std::vector<RestSelection> parse_rest_outputs(std::string_view text) {
  size_t table_count = 0;
  return scan_all(text,
                  [&](RestScanner& in) { return in.comma_separated([&] { return scan_output(in, 0, table_count); }); });
}

RestFilter parse_rest_filter(std::string_view name, std::string_view text) {
  if (name == "and" || name == "or" || name == "not.and" || name == "not.or")
    return scan_all(text, [&](RestScanner& in) { return scan_operands(in, name, 0); });
  RestScanner in(text);
  RestFilter filter = scan_comparison(in, scan_all(name, [](RestScanner& field) { return field.field(); }));
  filter.value = in.remainder();
  return filter;
}

std::vector<RestOrder> parse_rest_order(std::string_view text) {
  const auto scan_term = [](RestScanner& in) {
    RestOrder term{in.field(), ""};
    if (!in.accept(".asc") && in.accept(".desc")) term.direction = " DESC";
    if (in.accept(".nullsfirst"))
      term.direction += " NULLS FIRST";
    else if (in.accept(".nullslast"))
      term.direction += " NULLS LAST";
    return term;
  };
  return scan_all(text, [&](RestScanner& in) { return in.comma_separated([&] { return scan_term(in); }); });
}

std::vector<std::string> parse_rest_names(std::string_view text) {
  return scan_all(text, [](RestScanner& in) { return in.comma_separated([&] { return in.name(); }); });
}

std::vector<std::string> parse_rest_list(std::string_view text) {
  return scan_all(text, [](RestScanner& in) {
    std::vector<std::string> values;
    in.expect("(");
    if (!in.peek(")")) values = in.comma_separated([&] { return in.list_value(); });
    in.expect(")");
    return values;
  });
}

}  // namespace helium::proxy
