// Finds where the source has filled, converted or moved data along with a change of its schema. The diff shows only the
// effect of such a statement on the rows of the base, so a merge cannot repeat it for the rows of the target.

#pragma once

#include <set>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/file/diff_file.h"
#include "diff/schema/schema_merge.h"
#include "diff/merge/risks/migration_signs.h"

namespace helium::diff::merge {

struct DataMove {
  enum class Kind {
    kRetyped,      // A column has another type. Its values look the same, but a USING clause may convert others.
    kConverted,    // A USING clause has given a column other values, or has kept its type.
    kRenamed,      // A renamed column has other values in `rows` rows.
    kFilled,       // A new column has values in old rows.
    kNewTable,     // A new table has rows.
    kMoved,        // A partition was dropped or detached, and inserted rows may be copies of its rows.
    kChangedRows,  // Rows were changed together with a constraint, a default or the like.
  };

  Kind kind;
  schema::ObjectId base_table = schema::kNone;    // It is absent for a new table.
  std::string text;                               // such as "filled column public.t.c"
  schema::ObjectId source_table = schema::kNone;  // It is absent for kMoved.
  uint64_t rows = 0;
};

struct DataMoves {
  std::vector<DataMove> moves;
  std::set<schema::ObjectId> converted_columns;  // in the source. They also include the columns of a replaced enum.
  bool drops_data = false;                       // The source has dropped a table or a column.
  bool may_convert = false;                      // It has changed the type of a column, or rewritten one.
};

// Removes the zeros that only a larger scale adds to the text of a number. It is pure.
std::string_view without_padding(std::string_view number);

// `signs` are those of the source. This reads the changed rows of the tables that have new or converted columns.
// Errors: those of the diff file.
Result<DataMoves> find_data_moves(const DiffReader& diff, const schema::SchemaMerge& merge,
                                  const MigrationSigns& signs);

}  // namespace helium::diff::merge
