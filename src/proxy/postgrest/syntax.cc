#include "proxy/postgrest/syntax.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::postgrest {
namespace {

// These limits bound the time that a request's translation takes.
constexpr int kDepthMax = 8;
constexpr size_t kPathStepsMax = 32, kEmbeddedTablesMax = 64;

struct Operator {
  std::string_view name, sql;
  Filter::Kind kind = Filter::Kind::kCompare;
  bool takes_quantifier = false;
};
constexpr Operator kOperators[] = {{"eq", "=", Filter::Kind::kCompare, true},
                                   {"gt", ">", Filter::Kind::kCompare, true},
                                   {"gte", ">=", Filter::Kind::kCompare, true},
                                   {"lt", "<", Filter::Kind::kCompare, true},
                                   {"lte", "<=", Filter::Kind::kCompare, true},
                                   {"like", "LIKE", Filter::Kind::kPattern, true},
                                   {"ilike", "ILIKE", Filter::Kind::kPattern, true},
                                   {"match", "~", Filter::Kind::kPattern, true},
                                   {"imatch", "~*", Filter::Kind::kPattern, true},
                                   {"neq", "<>"},
                                   {"isdistinct", "IS DISTINCT FROM"},
                                   {"cs", "@>"},
                                   {"cd", "<@"},
                                   {"ov", "&&"},
                                   {"sl", "<<"},
                                   {"sr", ">>"},
                                   {"nxr", "&<"},
                                   {"nxl", "&>"},
                                   {"adj", "-|-"},
                                   {"in", "=", Filter::Kind::kIn},
                                   {"is", "", Filter::Kind::kIs},
                                   {"fts", "to_tsquery", Filter::Kind::kSearch},
                                   {"plfts", "plainto_tsquery", Filter::Kind::kSearch},
                                   {"phfts", "phraseto_tsquery", Filter::Kind::kSearch},
                                   {"wfts", "websearch_to_tsquery", Filter::Kind::kSearch}};
constexpr Operator kStates[] = {
    {"null", "NULL"}, {"not_null", "NOT NULL"}, {"true", "TRUE"}, {"false", "FALSE"}, {"unknown", "UNKNOWN"}};

bool is_word_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
}

class Scanner {
 public:
  explicit Scanner(std::string_view text) : whole_(text), rest_(text) {}

  [[noreturn]] void expected(std::string_view what) const {
    reject(400, "PGRST100", fmt::format("Could not parse \"{}\"", whole_),
           fmt::format("Expected {} at character {}", what, whole_.size() - rest_.size() + 1));
  }
  bool peek(std::string_view word) const { return rest_.starts_with(word); }
  bool accept(std::string_view word) {
    if (!peek(word)) return false;
    rest_.remove_prefix(word.size());
    return true;
  }
  // Accepts a word that may have spaces around it.
  bool accept_spaced(std::string_view word) {
    const std::string_view before = rest_;
    skip_spaces();
    const bool is_found = accept(word);
    skip_spaces();
    if (!is_found) rest_ = before;
    return is_found;
  }
  void expect(std::string_view word) {
    if (!accept(word)) expected(fmt::format("\"{}\"", word));
  }
  void expect_spaced(std::string_view word) {
    if (!accept_spaced(word)) expected(fmt::format("\"{}\"", word));
  }
  void expect_end() const {
    if (!rest_.empty()) expected("the end");
  }
  void skip_spaces() {
    while (peek(" ") || peek("\t")) rest_.remove_prefix(1);
  }
  std::string remainder() { return take(rest_.size()); }

  // Reads ASCII letters, digits and underscores.
  std::string word() {
    size_t size = 0;
    while (size < rest_.size() && is_word_character(rest_[size])) ++size;
    if (size == 0) expected("a word");
    return take(size);
  }
  std::string name() {
    skip_spaces();
    std::optional<std::string> text = quoted();
    if (!text) text = unquoted_name(",.:()!*\"");
    if (text->empty()) expected("a name");
    return *text;
  }
  Field field() {
    Field field{name()};
    while (accept("->")) {
      if (field.path.size() == kPathStepsMax) expected("a shorter JSON path");
      Field::Step step{.as_text = accept(">")};
      const std::optional<std::string> text = quoted();
      step.key = text ? *text : unquoted_name(",.:()>");
      step.is_index = !text && to_integer(step.key).has_value();
      if (!text && (step.key.empty() || (step.key[0] == '-' && !step.is_index))) expected("a key or an index");
      field.path.push_back(std::move(step));
    }
    return field;
  }
  // Reads a value that ends at a comma or a closing parenthesis, unless it is in quotes.
  std::string list_value() {
    const std::string_view before = rest_;
    if (std::optional<std::string> text = quoted(); text && (peek(",") || peek(")"))) return *text;
    rest_ = before;
    return take(std::min(rest_.find_first_of(",)"), rest_.size()));
  }
  // Like list_value(), but also reads an array in braces.
  std::string operand_value() {
    const size_t end = peek("{") ? rest_.find_first_of("{}", 1) : rest_.npos;
    return end != rest_.npos && rest_[end] == '}' ? take(end + 1) : list_value();
  }

 private:
  std::string take(size_t size) {
    std::string text(rest_.substr(0, size));
    rest_.remove_prefix(size);
    return text;
  }
  std::string unquoted_name(std::string_view reserved) {
    size_t size = 0;
    while (size < rest_.size() && !reserved.contains(rest_[size]) && !rest_.substr(size).starts_with("->")) ++size;
    return std::string(trim(take(size)));
  }
  // Reads text in double quotes. Without a closing quote, it reads nothing.
  std::optional<std::string> quoted() {
    if (!peek("\"")) return std::nullopt;
    std::string text;
    for (size_t i = 1; i < rest_.size(); ++i) {
      if (rest_[i] == '"') {
        rest_.remove_prefix(i + 1);
        return text;
      }
      if (rest_[i] == '\\' && i + 1 < rest_.size()) ++i;
      text += rest_[i];
    }
    return std::nullopt;
  }

  const std::string_view whole_;
  std::string_view rest_;
};

std::string default_key(const Selection& output) {
  if (!output.aggregate.empty()) return output.aggregate;
  std::string key = output.field.column;
  for (const Field::Step& step : output.field.path) {
    if (!step.is_index) key = step.key;
  }
  return key;
}

std::vector<Selection> scan_outputs(Scanner& in, int depth, size_t& table_count);

void scan_embedded_table(Scanner& in, Selection& table, int depth, size_t& table_count) {
  if (!table.field.path.empty()) in.expected("a table without a JSON path");
  if (depth == kDepthMax) in.expected("fewer levels of embedded tables");
  if (++table_count > kEmbeddedTablesMax) in.expected("fewer embedded tables");
  table.is_table = true;
  while (in.accept("!")) {
    std::string word = in.name();
    if (word == "inner")
      table.is_inner = true;
    else if (word != "left" && !std::exchange(table.hint, word).empty())
      in.expected("only one hint");
  }
  in.expect_spaced("(");
  if (!in.peek(")")) table.outputs = scan_outputs(in, depth + 1, table_count);
  in.expect_spaced(")");
}

Selection scan_output(Scanner& in, int depth, size_t& table_count) {
  Selection output;
  if (in.accept_spaced("*")) return output;
  output.is_spread = in.accept_spaced("...");
  output.field = in.field();
  if (!in.peek("::") && output.field.path.empty() && in.accept(":")) {
    output.key = output.field.column;
    output.field = in.field();
  }
  if (output.field.column == "count" && !output.is_spread && in.accept("()")) {
    output.field = {};
    output.aggregate = "count";
  } else if (output.is_spread || in.peek("!") || in.peek("(")) {
    scan_embedded_table(in, output, depth, table_count);
  } else {
    if (in.accept("::")) output.cast = in.word();
    if (in.accept(".")) {
      output.aggregate = in.word();
      if (!has_name({"sum", "avg", "min", "max", "count"}, output.aggregate)) in.expected("an aggregate function");
      in.expect("()");
    }
  }
  if (!output.aggregate.empty() && in.accept("::")) output.aggregate_cast = in.word();
  if (output.key.empty()) output.key = default_key(output);
  if (output.key.empty()) in.expected("an alias");
  return output;
}

std::vector<Selection> scan_outputs(Scanner& in, int depth, size_t& table_count) {
  std::vector<Selection> outputs;
  do outputs.push_back(scan_output(in, depth, table_count));
  while (in.accept_spaced(","));
  return outputs;
}

// Reads `not.operator(modifier).value`. The value of an operand of "and" or "or" ends before the next operand.
Filter scan_comparison(Scanner& in, Field field, bool is_operand) {
  using enum Filter::Kind;
  Filter filter{.is_negated = in.accept("not."), .field = std::move(field)};
  const std::string name = in.word();
  const Operator* found = std::ranges::find(kOperators, name, &Operator::name);
  if (found == std::end(kOperators)) in.expected("an operator such as eq or gt");
  filter.kind = found->kind;
  filter.sql = found->sql;
  if ((filter.kind == kSearch || found->takes_quantifier) && in.accept("(")) {
    filter.modifier = in.word();
    if (filter.kind != kSearch && filter.modifier != "any" && filter.modifier != "all") in.expected("any or all");
    in.expect(")");
  }
  in.expect(".");
  if (filter.kind == kIs) {
    const Operator* state = std::ranges::find(kStates, to_lower(in.word()), &Operator::name);
    if (state == std::end(kStates)) in.expected("null, not_null, true, false or unknown");
    filter.sql = state->sql;
  } else if (filter.kind == kIn) {
    in.expect_spaced("(");
    if (in.accept_spaced(")")) return filter;
    do filter.values.push_back(in.list_value());
    while (in.accept(","));
    in.expect_spaced(")");
  } else {
    std::string& value = filter.values.emplace_back(is_operand ? in.operand_value() : in.remainder());
    if (name.ends_with("like")) std::replace(value.begin(), value.end(), '*', '%');
  }
  return filter;
}

Filter scan_operands(Scanner& in, std::string_view name, bool is_negated, int depth);

Filter scan_operand(Scanner& in, int depth) {
  Field field = in.field();
  const bool is_plain = field.path.empty();
  if (is_plain && (field.column == "and" || field.column == "or") && in.peek("("))
    return scan_operands(in, field.column, false, depth + 1);
  in.expect(".");
  for (const char* name : {"and", "or"}) {
    if (is_plain && field.column == "not" && in.accept(name)) return scan_operands(in, name, true, depth + 1);
  }
  return scan_comparison(in, std::move(field), true);
}

Filter scan_operands(Scanner& in, std::string_view name, bool is_negated, int depth) {
  if (depth > kDepthMax) in.expected("fewer levels of \"and\" and \"or\"");
  Filter filter{.kind = name == "or" ? Filter::Kind::kOr : Filter::Kind::kAnd, .is_negated = is_negated};
  in.expect_spaced("(");
  do filter.operands.push_back(scan_operand(in, depth));
  while (in.accept_spaced(","));
  in.expect_spaced(")");
  return filter;
}

bool is_logic(const Field& field) { return field.path.empty() && (field.column == "and" || field.column == "or"); }

}  // namespace

ParameterName parse_parameter_name(std::string_view text) {
  Scanner in(text);
  ParameterName name{{}, in.field()};
  while (name.field.path.empty() && in.accept(".")) {
    name.embedded.push_back(std::move(name.field.column));
    name.field = in.field();
  }
  in.expect_end();
  name.is_negated = is_logic(name.field) && !name.embedded.empty() && name.embedded.back() == "not";
  if (name.is_negated) name.embedded.pop_back();
  return name;
}

std::vector<Selection> parse_outputs(std::string_view text) {
  Scanner in(text.empty() ? "*" : text);
  size_t table_count = 0;
  std::vector<Selection> outputs = scan_outputs(in, 0, table_count);
  in.expect_end();
  return outputs;
}

Filter parse_filter(const ParameterName& name, std::string_view text) {
  Scanner in(text);
  Filter filter = is_logic(name.field) ? scan_operands(in, name.field.column, name.is_negated, 0)
                                       : scan_comparison(in, name.field, false);
  in.expect_end();
  return filter;
}

bool is_comparison(std::string_view text) try {
  Scanner in(text);
  scan_comparison(in, {}, false);
  return true;
} catch (const RestError&) {
  return false;
}

std::vector<Order> parse_order(std::string_view text) {
  Scanner in(text);
  std::vector<Order> terms;
  do {
    Order term{"", in.field(), ""};
    if (term.field.path.empty() && in.accept("(")) {
      term.embedded = std::move(term.field.column);
      term.field = in.field();
      in.expect(")");
    }
    if (!in.accept(".asc") && in.accept(".desc")) term.direction = " DESC";
    if (in.accept(".nullsfirst"))
      term.direction += " NULLS FIRST";
    else if (in.accept(".nullslast"))
      term.direction += " NULLS LAST";
    terms.push_back(std::move(term));
  } while (in.accept_spaced(","));
  in.expect_end();
  return terms;
}

Names parse_names(std::string_view text) {
  Scanner in(text);
  Names names;
  do names.push_back(in.name());
  while (in.accept_spaced(","));
  in.expect_end();
  return names;
}

}  // namespace helium::postgrest
