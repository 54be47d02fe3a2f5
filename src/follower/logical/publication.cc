#include "follower/logical/publication.h"

#include <fmt/format.h>
#include "follower/logical/tables.h"
#include "follower/logical/preflight.h"

namespace helium::follower::logical {
namespace {

// Returns a query for one statement, or for no row if there is nothing to remove.
std::string find_removal_sql(const std::string& slot) {
  return fmt::format(R"(
    SELECT format('ALTER PUBLICATION %I DROP TABLE %s', pubname, string_agg('ONLY ' || c.oid::regclass, ', '))
    FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
    WHERE pubname = {} AND NOT {} GROUP BY pubname)",
                     quote_literal(slot), kHasIdentity);
}

std::string removal_block(const std::string& slot) {
  return "DECLARE removal text; BEGIN FOR removal IN " + find_removal_sql(slot) + " LOOP EXECUTE removal; END LOOP;";
}

}  // namespace

Result<bool> may_create_event_trigger(Session& source) {
  // PostgreSQL checks the privilege before it finds that this function has the wrong type.
  const Result<uint64_t> created =
      source.execute("CREATE EVENT TRIGGER helium ON ddl_command_end EXECUTE FUNCTION now()");
  if (!was_rejected(source)) HELIUM_TRY(created);
  return source.last_error().sqlstate == "42P17";
}

Status create_publication(Session& source, const std::string& slot) {
  HELIUM_ASSIGN(const std::vector<Row> found, source.query("SELECT FROM pg_publication WHERE pubname = $1", {slot}));
  if (!found.empty()) return {};
  HELIUM_TRY(drop_slot(source, slot));
  const std::string name = quote_identifier(slot);
  std::string script = "CREATE PUBLICATION " + name + " WITH (publish = 'insert, update, delete');";
  HELIUM_ASSIGN(const bool has_trigger, may_create_event_trigger(source));
  if (has_trigger)
    script += fmt::format(R"(
      DROP SCHEMA IF EXISTS {0} CASCADE; CREATE SCHEMA {0};
      CREATE FUNCTION {0}.unpublish() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' SET jit = off AS {1};
      CREATE EVENT TRIGGER {0} ON ddl_command_end EXECUTE FUNCTION {0}.unpublish();
      ALTER EVENT TRIGGER {0} ENABLE ALWAYS)",
                          name, quote_literal(removal_block(slot) + " EXCEPTION WHEN OTHERS THEN NULL; END"));
  HELIUM_TRY(source.execute(script));
  return {};
}

Status publish_tables(Session& source, const std::string& slot) {
  HELIUM_ASSIGN(const std::vector<Row> tables, source.query(fmt::format(R"(
    SELECT c.oid::regclass FROM pg_class c WHERE relkind = 'r' AND {} AND {} AND {} AND pg_has_role(relowner, 'USAGE')
      AND c.oid NOT IN (SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = $1))",
                                                                        kIsUserRelation, kIsReadable, kHasIdentity),
                                                            {slot}));
  for (const Row& table : tables) {
    // This lock blocks no reads or writes. Autovacuum yields it after a second. The key may be gone by then.
    const Result<uint64_t> added =
        source.execute(fmt::format("SET LOCAL lock_timeout = '2s'; ALTER PUBLICATION {} ADD TABLE ONLY {}; DO {}",
                                   quote_identifier(slot), table.text(0), quote_literal(removal_block(slot) + " END")));
    if (!was_rejected(source)) HELIUM_TRY(added);
  }
  return {};
}

Status unpublish_tables_without_identity(Session& source, const std::string& slot) {
  return run_generated(
      source, "SELECT 'SET LOCAL lock_timeout = 2000; ' || removal FROM (" + find_removal_sql(slot) + ") _(removal)");
}

Status drop_slot(Session& source, const std::string& slot) {
  for (const std::string call : {"pg_terminate_backend(active_pid, 5000)", "pg_drop_replication_slot(slot_name)"})
    HELIUM_TRY(source.query("SELECT " + call + " FROM pg_replication_slots WHERE slot_name = $1", {slot}));
  return {};
}

Result<bool> remove_from_source(const wire::SourceOrder& order) {
  const std::string& slot = order.slot;
  HELIUM_ASSIGN(const SessionPointer source, open_source(order.options));
  HELIUM_TRY(drop_slot(*source, slot));
  HELIUM_TRY(drop_slot(*source, slot + "_snapshot"));
  HELIUM_TRY(source->execute(
      fmt::format("DROP SCHEMA IF EXISTS {0} CASCADE; DROP PUBLICATION IF EXISTS {0}", quote_identifier(slot))));
  HELIUM_ASSIGN(const uint64_t written_rows, count_written_rows(*source));
  return written_rows > order.written_rows;
}

}  // namespace helium::follower::logical
