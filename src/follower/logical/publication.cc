#include "follower/logical/publication.h"

#include <fmt/format.h>
#include "follower/logical/tables.h"
#include "follower/logical/preflight.h"

namespace helium::follower::logical {
namespace {

// Returns a query with a row for each published table c that has no replica identity.
std::string find_removal_sql(const std::string& slot) {
  return fmt::format(R"(
    SELECT format('ALTER PUBLICATION %I DROP TABLE ONLY %s', pubname, c.oid::regclass) AS command, c.oid::regclass AS name
    FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
    WHERE pubname = {} AND NOT {})",
                     quote_literal(slot), kHasIdentity);
}

// {} is that query. The trigger ignores its own statements, and a failure does not abort the user's statement.
constexpr const char* kTriggerBody = R"(
  DECLARE removal record; BEGIN
    IF tg_tag = 'ALTER PUBLICATION' THEN RETURN; END IF;
    FOR removal IN {} LOOP
      BEGIN EXECUTE removal.command;
      EXCEPTION WHEN OTHERS THEN RAISE WARNING 'UPDATE and DELETE on % fail until Helium can unpublish it: %', removal.name, SQLERRM;
      END;
    END LOOP;
  EXCEPTION WHEN OTHERS THEN RAISE WARNING 'Helium could not look for tables without a key: %', SQLERRM;
  END)";

}  // namespace

Result<bool> may_create_event_trigger(Session& source) {
  // PostgreSQL checks the privilege before it finds that this function has the wrong type.
  const Result<uint64_t> created =
      source.execute(kAllowWrites + "CREATE EVENT TRIGGER helium ON ddl_command_end EXECUTE FUNCTION now()");
  if (!was_rejected(source)) HELIUM_TRY(created);
  return source.last_error().sqlstate == "42P17";
}

Status create_publication(Session& source, const wire::SourceOrder& order) {
  const std::string& slot = order.slot;
  HELIUM_ASSIGN(const std::vector<Row> found, source.query(R"(
    SELECT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = pubname AND evtenabled = 'A') FROM pg_publication WHERE pubname = $1)",
                                                           {slot}));
  const bool needs_trigger = !accepts(order.options, "dropped_key");
  if (!found.empty() && (found[0].boolean(0) || !needs_trigger)) return {};
  HELIUM_ASSIGN(const bool has_trigger, may_create_event_trigger(source));
  if (needs_trigger && !has_trigger)
    return fail(
        ErrorCode::kInvalid,
        "Helium's event trigger is missing or disabled, and the role may not create it. Grant that right, or accept the risk dropped_key");
  const std::string name = quote_identifier(slot);
  std::string script = kAllowWrites;
  if (found.empty()) {
    HELIUM_TRY(drop_slot(source, slot));
    script += "CREATE PUBLICATION " + name + " WITH (publish = 'insert, update, delete');";
  }
  if (has_trigger)
    script += fmt::format(R"(
      DROP SCHEMA IF EXISTS {0} CASCADE; CREATE SCHEMA {0};
      CREATE FUNCTION {0}.unpublish() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' SET jit = off AS {1};
      CREATE EVENT TRIGGER {0} ON ddl_command_end EXECUTE FUNCTION {0}.unpublish();
      ALTER EVENT TRIGGER {0} ENABLE ALWAYS)",
                          name, quote_literal(fmt::format(kTriggerBody, find_removal_sql(slot))));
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
    const std::string undo = fmt::format(
        "DECLARE removal record; BEGIN FOR removal IN {} AND c.oid = {}::regclass LOOP EXECUTE removal.command; END LOOP; END",
        find_removal_sql(slot), quote_literal(table.text(0)));
    // This lock blocks no reads or writes. Autovacuum yields it after a second. The key may be gone by then.
    const Result<uint64_t> added = source.execute(
        kAllowWrites + fmt::format("SET LOCAL lock_timeout = '2s'; ALTER PUBLICATION {} ADD TABLE ONLY {}; DO {}",
                                   quote_identifier(slot), table.text(0), quote_literal(undo)));
    if (!was_rejected(source)) HELIUM_TRY(added);
  }
  return {};
}

Result<std::vector<std::string>> unpublish_tables_without_identity(Session& source, const std::string& slot) {
  HELIUM_ASSIGN(const std::vector<Row> tables, source.query(find_removal_sql(slot) + " ORDER BY random()"));
  std::vector<std::string> failed;
  for (const Row& table : tables) {
    // Autovacuum yields its lock only to a session that has waited for a second.
    const Result<uint64_t> removed = source.execute(fmt::format("{} SET LOCAL lock_timeout = {}; {}", kAllowWrites,
                                                                &table == &tables.back() ? 2000 : 1, table.text(0)));
    if (!was_rejected(source)) HELIUM_TRY(removed);
    if (!removed) failed.push_back(table.text(1) + " (" + removed.error().message + ")");
  }
  return failed;
}

Status drop_slot(Session& source, const std::string& slot) {
  for (const std::string call : {"pg_terminate_backend(active_pid, 5000)", "pg_drop_replication_slot(slot_name)"})
    HELIUM_TRY(source.query("SELECT " + call + " FROM pg_replication_slots WHERE slot_name = $1", {slot}));
  return {};
}

Status remove_from_source(const wire::SourceOrder& order, std::optional<uint64_t>& written_rows) {
  const std::string& slot = order.slot;
  HELIUM_ASSIGN(const SessionPointer source, open_source(order.options));
  const Result<uint64_t> counted = count_written_rows(*source);
  if (counted) written_rows = *counted;
  HELIUM_TRY(drop_slot(*source, slot));
  HELIUM_TRY(drop_slot(*source, slot + "_snapshot"));
  HELIUM_TRY(
      source->execute(kAllowWrites + fmt::format("DROP SCHEMA IF EXISTS {0} CASCADE; DROP PUBLICATION IF EXISTS {0}",
                                                 quote_identifier(slot))));
  return counted ? Status() : fail(counted.error());
}

}  // namespace helium::follower::logical
