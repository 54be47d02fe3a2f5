#include "control/features/copies/masking_rules.h"

#include <fmt/args.h>
#include <fmt/format.h>

#include <algorithm>

#include "common/state/error_codes.h"

namespace helium::control {
namespace {

struct Translation {
  std::string kind, expression;
};

// The functions of PostgreSQL Anonymizer that become a keyed hash, by kind. Their arguments are ignored.
constexpr std::pair<const char*, std::string_view> kHashedFunctions[] = {
    {"email", " fake_email dummy_free_email dummy_safe_email pseudo_email partial_email "},
    {"name",
     " fake_first_name fake_last_name fake_company fake_city fake_country dummy_first_name dummy_last_name dummy_name "
     "dummy_name_with_title dummy_username dummy_company_name dummy_city_name dummy_country_name dummy_state_name "
     "dummy_street_name fake_address pseudo_first_name pseudo_last_name pseudo_company pseudo_city pseudo_country "},
    {"number",
     " random_phone random_zip fake_postcode fake_iban fake_siret dummy_phone_number dummy_cell_number dummy_zip_code "
     "dummy_post_code dummy_building_number dummy_credit_card_number pseudo_iban pseudo_siret random_id "
     "random_id_int "},
    {"uuid", " dummy_uuidv4 hash digest "}};

// The functions that become an expression. {0} stands for the first argument, and {random} for kSecureRandomSql.
struct ExpressionFunction {
  std::string_view name;
  size_t argument_count;
  const char* expression;
};
constexpr ExpressionFunction kExpressionFunctions[] = {
    {"random_string", 1, "left(repeat(upper(md5(gen_random_uuid()::text)), ({0}) / 32 + 1), {0})"},
    {"random_int_between", 2, "({0}) + floor({random} * (({1})::numeric - ({0}) + 1))::bigint"},
    {"random_bigint_between", 2, "({0}) + floor({random}::numeric * (({1})::numeric - ({0}) + 1))"},
    {"random_date", 0, "timestamptz '1900-01-01' + {random} * (now() - timestamptz '1900-01-01')"},
    {"random_date_between", 2, "({0})::timestamptz + {random} * (({1})::timestamptz - ({0})::timestamptz)"},
    {"random_in", 1, "({0})[1 + floor({random} * cardinality({0}))::int]"},
    {"partial", 4,
     "CASE WHEN length(({0})::text) <= ({1}) + ({3}) THEN ({2})::text "
     "ELSE left(({0})::text, {1}) || ({2}) || right(({0})::text, {3}) END"},
    {"noise", 2, "round(({0})::numeric * (1 + (2 * {random} - 1) * ({1}))::numeric, scale(({0})::numeric))"},
    {"dnoise", 2, "({0}) + (2 * {random} - 1) * ({1})::interval"},
    {"lorem_ipsum", 0, "'Lorem ipsum dolor sit amet, consectetur adipiscing elit.'"}};

// A number in [0, 1) from the last 48 bits of a random UUID. Someone who knows a few results of PostgreSQL's random()
// can compute all others, and could then subtract the noise from every row.
constexpr const char* kSecureRandomSql =
    "(('x' || right(gen_random_uuid()::text, 12))::bit(48)::int8 / 2::float8 ^ 48)";

std::string_view trim_spaces(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t\n"), text.size()));
  return text.substr(0, text.find_last_not_of(" \t\n") + 1);
}

// Splits an argument list at the commas that are outside of quotes and brackets. Returns nullopt if a bracket closes
// the list early, as in "a) || f(b".
std::optional<std::vector<std::string>> split_sql_arguments(std::string_view text) {
  std::vector<std::string> arguments(trim_spaces(text).empty() ? 0 : 1);
  int depth = 0;
  char quote = 0;
  for (const char c : trim_spaces(text)) {
    if (quote == 0) depth += (c == '(' || c == '[') - (c == ')' || c == ']');
    if (depth < 0) return std::nullopt;
    if ((c == '\'' || c == '"') && (quote == 0 || quote == c)) quote = quote == 0 ? c : char{0};
    if (c == ',' && depth == 0 && quote == 0)
      arguments.emplace_back();
    else
      arguments.back() += c;
  }
  return arguments;
}

// Returns nullopt for a call of PostgreSQL Anonymizer that has no translation. Any other text is an expression.
std::optional<Translation> translate_function(std::string_view function) {
  constexpr std::string_view kPrefix = "anon.";
  function = trim_spaces(function);
  if (!function.starts_with(kPrefix)) return Translation{"expression", std::string(function)};
  const size_t open = function.find('(');
  if (open == function.npos || !function.ends_with(')')) return std::nullopt;
  const std::string_view name = trim_spaces(function.substr(kPrefix.size(), open - kPrefix.size()));
  const auto arguments = split_sql_arguments(function.substr(open + 1, function.size() - open - 2));
  if (!arguments || name.contains(' ')) return std::nullopt;
  for (const auto& [kind, names] : kHashedFunctions) {
    if (names.contains(fmt::format(" {} ", name))) return Translation{kind, ""};
  }
  for (const ExpressionFunction& each : kExpressionFunctions) {
    if (each.name != name || (each.argument_count != arguments->size() && name != "lorem_ipsum")) continue;
    fmt::dynamic_format_arg_store<fmt::format_context> store;
    for (const std::string& argument : *arguments) store.push_back(std::string(trim_spaces(argument)));
    store.push_back(fmt::arg("random", kSecureRandomSql));
    return Translation{"expression", fmt::vformat(each.expression, store)};
  }
  return std::nullopt;
}

// PostgreSQL Anonymizer takes a value as SQL, so Neon's clients may quote it.
std::string without_sql_quotes(const std::string& value) {
  if (value.size() >= 4 && value.starts_with("$$") && value.ends_with("$$")) return value.substr(2, value.size() - 4);
  if (value.size() < 2 || !value.starts_with('\'') || !value.ends_with('\'')) return value;
  std::string text;
  for (size_t i = 1; i + 1 < value.size(); i += value.compare(i, 2, "''") == 0 ? 2 : 1) text += value[i];
  return text;
}

}  // namespace

void to_json(nlohmann::json& out, const MaskingRule& rule) {
  out = {{"database_name", rule.database_name},
         {"schema_name", rule.schema_name},
         {"table_name", rule.table_name},
         {"column_name", rule.column_name},
         {"kind", rule.kind}};
  if (rule.masking_value) out["masking_value"] = *rule.masking_value;
  if (!rule.masking_function.empty()) out["masking_function"] = rule.masking_function;
  if (!rule.join_group.empty()) out["join_group"] = rule.join_group;
}

void from_json(const nlohmann::json& in, MaskingRule& rule) {
  rule = {in.at("database_name"), in.at("schema_name"), in.at("table_name"), in.at("column_name"), in.at("kind")};
  if (in.contains("masking_value")) rule.masking_value = in["masking_value"].get<std::string>();
  rule.masking_function = in.value("masking_function", "");
  rule.join_group = in.value("join_group", "");
}

Result<MaskingRule> complete_masking_rule(MaskingRule rule) {
  constexpr size_t kNameBytes = 255, kTextBytes = 8192;
  const auto refuse = [&](std::string_view problem, std::string hint = "") {
    return fail(kInvalidRequest,
                fmt::format("the rule for {:.63}.{:.63} {}", rule.table_name, rule.column_name, problem),
                std::move(hint));
  };
  for (const std::string* name : {&rule.database_name, &rule.schema_name, &rule.table_name, &rule.column_name}) {
    if (name->empty() || name->size() > kNameBytes || name->contains('\0'))
      return refuse("needs a valid database_name, schema_name, table_name and column_name");
  }
  const bool has_function = !trim_spaces(rule.masking_function).empty();
  if (has_function && rule.masking_value == "") rule.masking_value.reset();
  const std::string text = rule.masking_function + rule.masking_value.value_or("");
  if (text.size() > kTextBytes || text.contains('\0'))
    return refuse(fmt::format("has a text with a zero byte or with more than {} bytes", kTextBytes));
  if (has_function && rule.masking_value) return refuse("cannot have both a masking_function and a masking_value");

  std::string kind = rule.kind;
  if (has_function) {
    const std::optional<Translation> translation = translate_function(rule.masking_function);
    if (!translation) {
      return refuse("calls a function of PostgreSQL Anonymizer that Helium does not have",
                    "Use an SQL expression, or one of the functions that the reference of masking rules lists.");
    }
    kind = translation->kind;
    if (rule.kind == "expression") rule.kind = kind;
  } else if (rule.masking_value && rule.kind.empty()) {
    kind = rule.masking_value == "NULL" || rule.masking_value == "null" ? "null" : "constant";
    rule.masking_value = without_sql_quotes(*rule.masking_value);
    if (kind == "null") rule.masking_value.reset();
  }
  if (!rule.kind.empty() && rule.kind != kind) return refuse("has a masking_function that does not fit its kind");
  rule.kind = kind;
  if (!std::string_view(" keep null constant expression email name number uuid empty ").contains(" " + kind + " ") ||
      kind.contains(' '))
    return refuse("needs one of the kinds keep, null, constant, expression, email, name, number, uuid and empty");
  if (kind == "empty" && rule.column_name != "*")
    return refuse("has the kind empty, which is only for a whole table", "Use the column_name '*'.");
  if (!rule.join_group.empty() && !std::string_view(" email name number uuid ").contains(" " + kind + " "))
    return refuse("has a join_group, which only the kinds email, name, number and uuid can have");
  if (rule.join_group.size() > kNameBytes)
    return refuse(fmt::format("has a join_group of more than {} bytes", kNameBytes));
  if (kind == "expression" && !has_function) return refuse("needs a masking_function");
  if ((kind == "constant") != rule.masking_value.has_value())
    return refuse(kind == "constant" ? "needs a masking_value" : "has a masking_value, which only a constant can have");
  return rule;
}

nlohmann::json rules_for_job(const std::vector<MaskingRule>& rules) {
  nlohmann::json list = nlohmann::json::array();
  for (const MaskingRule& rule : rules) {
    list.push_back({{"database", rule.database_name},
                    {"schema", rule.schema_name},
                    {"table", rule.table_name},
                    {"column", rule.column_name},
                    {"kind", rule.kind},
                    {"join_group", rule.join_group},
                    {"argument", rule.masking_value.value_or(
                                     translate_function(rule.masking_function).value_or(Translation()).expression)}});
  }
  return list;
}

}  // namespace helium::control
