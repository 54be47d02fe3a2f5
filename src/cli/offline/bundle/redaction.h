// Redactor removes secrets and the data of tenants from what goes into a support bundle. It does no I/O.
//
// A tenant can make PostgreSQL log any text, so only known messages of the server remain of that log. Helium's own logs
// should have no secrets, so they remain, except for what looks like a secret or like text from PostgreSQL.

#pragma once

#include <string>
#include <string_view>
#include <vector>
#include <nlohmann/json.hpp>

namespace helium::cli {

class Redactor {
 public:
  // `secrets` are removed wherever they occur. Pass those that a person may have chosen, which have no known form.
  explicit Redactor(std::vector<std::string> secrets) : secrets_(std::move(secrets)) {}

  // A log must begin at the start of a line.
  std::string postgres_log(std::string_view log) const { return plain_text(log, Source::kPostgres); }
  std::string daemon_log(std::string_view log) const;

  // Also removes the fields whose names indicate a secret, and the values of settings that are text.
  nlohmann::json document(nlohmann::json value) const;

 private:
  enum class Source { kHelium, kPostgres };

  std::string plain_text(std::string_view text, Source source) const;

  std::vector<std::string> secrets_;
};

}  // namespace helium::cli
