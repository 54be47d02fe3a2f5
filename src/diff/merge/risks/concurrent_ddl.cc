#include "diff/merge/risks/concurrent_ddl.h"

namespace helium::diff::merge {
namespace {

// Functions, enums and new tables have no relation here, because they can concern any. 12 and 13 are the compiled
// languages.
constexpr const char* kPartsOfTables = R"(
  WITH parts (relation, writer) AS (
    SELECT attrelid, xmin FROM pg_attribute UNION ALL SELECT adrelid, xmin FROM pg_attrdef
    UNION ALL SELECT conrelid, xmin FROM pg_constraint UNION ALL SELECT tgrelid, xmin FROM pg_trigger
    UNION ALL SELECT ev_class, xmin FROM pg_rewrite UNION ALL SELECT NULL, xmin FROM pg_enum
    UNION ALL SELECT NULL, xmin FROM pg_proc
              WHERE oid >= 16384 AND prolang NOT IN (12, 13) AND NOT pg_is_other_temp_schema(pronamespace)
    UNION ALL SELECT NULL, t.xmin FROM pg_class c JOIN pg_type t ON t.oid = reltype
              WHERE c.oid >= 16384 AND relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT relispartition),
  tables AS (SELECT oid FROM pg_class WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT relispartition),
  locked AS (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid()) )";

constexpr const char* kListDdlTransactions =
    "SELECT ARRAY(SELECT DISTINCT writer::text::bigint FROM parts WHERE relation IS NULL OR relation >= 16384), "
    "ARRAY(TABLE tables)";

// A new id is near the session's own, which gives it its epoch. The session's subtransactions are still in progress.
// The session still has the lock on a table that it has dropped itself.
constexpr const char* kFindConcurrentDdl = R"(
  SELECT coalesce(bool_or(pg_xact_status((own + (id - own)::bit(32)::int)::text::xid8) = 'committed'), false)
         OR EXISTS (SELECT unnest($2::oid[]) EXCEPT SELECT oid FROM pg_class EXCEPT TABLE locked)
  FROM (SELECT writer::text::bigint FROM parts
        WHERE relation IS NULL
           OR relation >= 16384 AND relation IN (TABLE locked UNION TABLE tables)
        EXCEPT SELECT unnest($1::bigint[])) unknown (id),
       (SELECT pg_current_xact_id()::text::bigint) session (own))";

}  // namespace

Result<KnownDdl> read_known_ddl(Session& session) {
  HELIUM_ASSIGN(const Row row, session.query_one(std::string(kPartsOfTables) + kListDdlTransactions));
  return KnownDdl{row.text(0), row.text(1)};
}

Result<bool> has_concurrent_ddl(Session& session, const KnownDdl& known) {
  HELIUM_ASSIGN(const Row row, session.query_one(std::string(kPartsOfTables) + kFindConcurrentDdl,
                                                 {known.transactions, known.tables}));
  return row.boolean(0);
}

}  // namespace helium::diff::merge
