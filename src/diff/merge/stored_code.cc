#include "diff/merge/stored_code.h"

#include "common/base/ids.h"
#include "common/base/sha256.h"

namespace helium::diff::merge {
namespace {

// An expression counts if it calls a function that is not written in C, or one that can have effects or run a query.
// The functions of the role with OID 10 come from the scripts of extensions. The last part uses the transaction's
// counters of written rows, because not every role may read those tables.
constexpr const char* kListStoredCode = R"(
  WITH expressions (class, object, tree) AS (
    SELECT tableoid, oid, adbin::text FROM pg_attrdef
    UNION ALL SELECT tableoid, oid, conbin::text FROM pg_constraint
    UNION ALL SELECT 'pg_class'::regclass, indexrelid, indexprs::text FROM pg_index
    UNION ALL SELECT 'pg_class'::regclass, indexrelid, indpred::text FROM pg_index
    UNION ALL SELECT tableoid, oid, concat(polqual, polwithcheck) FROM pg_policy
    UNION ALL SELECT tableoid, oid, stxexprs::text FROM pg_statistic_ext
    UNION ALL SELECT tableoid, oid, typdefaultbin::text FROM pg_type
    UNION ALL SELECT 'pg_class'::regclass, partrelid, partexprs::text FROM pg_partitioned_table
    UNION ALL SELECT 'pg_class'::regclass, ev_class, ev_action::text FROM pg_rewrite
              WHERE ev_type = '1' AND ev_class >= 16384),
  code (class, object, definition, reason) AS (
    SELECT class, object, tree,
           format('It calls %s with the rights of each role that uses it.',
                  string_agg(DISTINCT p.oid::regprocedure::text, ', '))
    FROM (SELECT * FROM expressions WHERE object >= 16384 AND tree IS NOT NULL) e
    CROSS JOIN regexp_matches(tree, ':(?:funcid|opfuncid|aggfnoid|winfnoid) ([0-9]+)', 'g') AS called
    JOIN pg_proc p ON p.oid = called[1]::oid JOIN pg_language l ON l.oid = prolang
    WHERE proowner <> 10 AND lanname <> 'c' OR provolatile = 'v'
      AND proname !~ '^(nextval|random|clock_timestamp|gen_random_(uuid|bytes)|uuidv[47]|uuid_generate_v[14](mc)?)$'
    GROUP BY class, object, tree
    UNION ALL
    SELECT tableoid, oid, p::text,
           CASE WHEN prosecdef THEN format('It runs with the rights of role %s, whoever calls it.', proowner::regrole)
                ELSE 'It runs with the rights of each role that calls it.' END
    FROM pg_proc p WHERE oid >= 16384 AND proowner <> 10
    UNION ALL
    SELECT tableoid, oid, t::text,
           format('It runs %s with the rights of each role that changes the table.', tgfoid::regprocedure)
    FROM pg_trigger t WHERE NOT tgisinternal AND tgparentid = 0 AND tgenabled <> 'D'
    UNION ALL
    SELECT tableoid, oid, r::text, 'It runs with the rights of the table''s owner and of each role that changes the table.'
    FROM pg_rewrite r WHERE ev_type <> '1' AND ev_class >= 16384 AND ev_enabled <> 'D'
    UNION ALL
    SELECT tableoid, oid, o::text, format('A query of any role can call %s through it.', oprcode::regprocedure)
    FROM pg_operator o WHERE oid >= 16384 AND oprowner <> 10
    UNION ALL
    SELECT c.tableoid, c.oid, c::text, format('A query of any role can call %s through it.', castfunc::regprocedure)
    FROM pg_cast c JOIN pg_proc p ON p.oid = castfunc WHERE c.oid >= 16384 AND proowner <> 10)
  SELECT concat_ws(' ', class, object, sha256(textsend(definition))), pg_describe_object(class, object, 0), reason
  FROM code
  UNION ALL
  SELECT concat_ws(' ', relation, pg_stat_get_xact_tuples_inserted(relation), pg_stat_get_xact_tuples_updated(relation)),
         object, reason
  FROM (VALUES ('pg_authid'::regclass::oid, 'roles', 'A role is created or changed, perhaps with a new password.'),
               ('pg_auth_members'::regclass, 'memberships', 'A role gets the rights of another.'),
               ('pg_db_role_setting'::regclass, 'settings', 'A setting changes for the later sessions of a role or a database.')
        UNION ALL
        SELECT oid, 'rows of table ' || oid::regclass, 'Its extension may run them as jobs.' FROM pg_class c
        WHERE relrowsecurity AND EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (c.tableoid, c.oid, 'e'))
       ) written (relation, object, reason))";

}  // namespace

Result<StoredCodeList> read_stored_code(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kListStoredCode));
  StoredCodeList list;
  for (const Row& row : rows) list[row.text(0)] = {row.text(1), row.text(2)};
  return list;
}

std::vector<StoredCode> changed_code(const StoredCodeList& before, const StoredCodeList& after) {
  std::map<std::string, std::string> reasons;
  for (const auto& [key, code] : after) {
    if (!before.contains(key)) reasons[code.object] = code.reason;
  }
  std::vector<StoredCode> changed;
  for (const auto& [object, reason] : reasons) changed.push_back({object, reason});
  return changed;
}

std::string digest_of(const std::vector<StoredCode>& code) {
  Sha256 hash;
  for (const StoredCode& each : code) hash.add(as_bytes(each.object + '\0' + each.reason + '\0'));
  return hex({reinterpret_cast<const uint8_t*>(hash.finish().data()), Sha256::kSize});
}

}  // namespace helium::diff::merge
