// The masking rules of a branch, as the API shows and stores them. The functions do no I/O.
//
// Neon's clients describe a rule with a call of the extension PostgreSQL Anonymizer, such as anon.fake_email(). Helium
// translates the common calls to its own kinds of rules (docs/reference/masking-rules.md).
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"

namespace helium::control {

struct MaskingRule {
  std::string database_name, schema_name, table_name, column_name;  // The column "*" stands for the whole table.
  std::string kind{};  // keep, null, constant, expression, email, name, number, uuid or empty.
  std::optional<std::string> masking_value{};
  std::string masking_function{};
  std::string join_group{};  // Columns with the same one get equal keyed hashes for equal values.
};
void to_json(nlohmann::json& out, const MaskingRule& rule);
void from_json(const nlohmann::json& in, MaskingRule& rule);

// Checks a rule from a request, and derives its kind if it has none. Errors: kInvalidRequest.
Result<MaskingRule> complete_masking_rule(MaskingRule rule);

// Returns completed rules in the format of helium_transfer (compute/transfer/copy/copy_job.h).
nlohmann::json rules_for_job(const std::vector<MaskingRule>& rules);

}  // namespace helium::control
