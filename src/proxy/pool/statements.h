// The prepared statements of pooled clients. A client's statement outlives any server connection, so the pool keeps
// its definition and prepares it again where it is missing. There is no I/O here. For one thread.

#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/sha256.h"
#include "proxy/limits.h"

namespace helium::proxy {

// What a Parse message defines. Clients that send the same definition share one object.
struct StatementDefinition {
  std::string server_name;  // the statement's name on server connections, which is a hash of the definition
  std::string query;        // without the zero byte
  std::string types;        // the parameter types as they are encoded in Parse and in ParameterDescription
};

// The parameter types and result columns that PostgreSQL determined when it parsed a statement. A client may rely on
// them, so it may use only a server's copy of the statement that has the same shape.
struct StatementShape {
  bool is_known = false;  // false until PostgreSQL has described the statement
  std::string types;
  Sha256::Digest columns{};

  // Takes the payload of RowDescription, or of NoData. Like PostgreSQL, it ignores which table a column comes from.
  void set_columns(std::string_view description);
  bool matches(const StatementShape& other) const {
    return this == &other || (is_known && other.is_known && types == other.types && columns == other.columns);
  }
};

struct PreparedStatement {
  std::shared_ptr<const StatementDefinition> definition;
  std::shared_ptr<StatementShape> shape;
};

// Holds the statements of all clients of one pool, and limits their memory. It must outlive them.
class StatementStore {
 public:
  // The statements may take `bytes_max`, and they also count against the share of `project` in `budget`.
  StatementStore(size_t bytes_max, MemoryBudget& budget, std::string project)
      : bytes_max_(bytes_max), memory_(budget, std::move(project)) {}
  // Returns a statement whose shape is not known yet, or nullopt at one of the limits.
  std::optional<PreparedStatement> add(std::string_view query, std::string_view types);
  size_t bytes() const { return memory_.size(); }

 private:
  const size_t bytes_max_;
  MemoryBudget::Share memory_;
  std::map<std::string, std::weak_ptr<const StatementDefinition>> definitions_;  // by server_name
};

// An SQL command that removes prepared statements.
struct Deallocation {
  std::string name;  // empty for DEALLOCATE ALL and DISCARD ALL
};
// Recognizes a query that consists of only one such command, without comments.
std::optional<Deallocation> parse_deallocation(std::string_view query);

}  // namespace helium::proxy
