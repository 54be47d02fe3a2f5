// Describes the tables of a source, and detects changes of its schema. The queries lock no table of the user.
//
// A *version* is a hash of the ids of the transactions that wrote some catalog rows. It therefore also changes if a
// change is made and then undone. Errors: those of the session.

#pragma once

#include <map>
#include <string>
#include <vector>
#include "follower/logical/sessions.h"

namespace helium::follower::logical {

struct Column {
  std::string name;  // It is not quoted.
  std::string type;
  std::string key_type, equals;  // The type and the operator with which the key's index compares the column.
  bool is_always_identity = false;
};

// A permanent table or leaf partition that belongs to no extension.
struct Table {
  uint32_t oid = 0;
  std::string name{};     // It is quoted and qualified.
  std::string file{};     // It changes with the file, and with the functions that a stored generated column may call.
  std::string version{};  // It covers whatever decides the text of a row, and which rows the table accepts.
  std::string key_version{};  // It is empty if the table has no unique key.
  std::string membership{};   // The OID in pg_publication_rel. It is empty unless the stream has all changes.
  bool is_readable = false, is_owned = false, has_identity = false;
  uint64_t size_bytes = 0;  // An estimate.
  // These statements turn the triggers and rules off and on that would fire in spite of session_replication_role.
  std::string disable_triggers{}, enable_triggers{};
  std::string generated_columns{};  // The quoted names of the stored ones, separated by commas.
  std::vector<Column> columns{};    // Generated columns are left out.
  std::vector<size_t> key{};        // Positions in `columns`. Without a unique key, it has all of them.

  bool has_key() const { return !key_version.empty(); }
  std::string column_list() const;
  std::string copy_in_statement() const;
  // Returns the condition that the row t has the key whose texts are in v.k0, v.k1 and so on.
  std::string key_condition() const;
};
using Tables = std::map<uint32_t, Table>;

// These are conditions on the row c of pg_class.
extern const std::string kIsUserRelation;
extern const std::string kIsReadable;
extern const std::string kHasIdentity;  // Without it, UPDATE and DELETE fail on a published table.

// Returns a description of all tables, or of the one with the given OID, as text that can be stored.
Result<std::string> describe_tables(Session& source, const std::string& publication, uint32_t oid = 0);
Tables parse_tables(std::string_view description);

// An expression for the version of the whole schema and of the roles. Temporary objects do not count.
std::string schema_version_sql();

}  // namespace helium::follower::logical
