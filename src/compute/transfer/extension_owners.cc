#include "compute/transfer/extension_owners.h"

#include <fmt/format.h>

namespace helium::transfer {
namespace {

constexpr const char* kCatalogSession = "SET exit_on_error = on;\n\nSET search_path = pg_catalog;\n\n";

constexpr const char* kListExtensionOwners = R"(
  SELECT 'owners', string_agg(format('(%L, %s::oid)', encode(textsend(extname::text), 'hex'), extowner), ', ')
  FROM pg_extension WHERE extowner >= 16384 HAVING count(*) > 0)";

// PostgreSQL has no ALTER EXTENSION ... OWNER TO, so this makes both changes that CREATE EXTENSION makes for an owner
// (extension.c). The bootstrap superuser, whose OID is 10, has no row in pg_shdepend that would have to be removed.
constexpr const char* kSetExtensionOwners = R"(
WITH changed AS (
  UPDATE pg_extension e SET extowner = owner_oid FROM (VALUES {}) owners (hex_name, owner_oid)
  WHERE encode(textsend(extname::text), 'hex') = hex_name AND extowner = 10 RETURNING e.oid, owner_oid)
INSERT INTO pg_shdepend (dbid, classid, objid, objsubid, refclassid, refobjid, deptype)
SELECT d.oid, 'pg_extension'::regclass, changed.oid, 0, 'pg_authid'::regclass, owner_oid, 'o'
FROM changed, pg_database d WHERE datname = current_database();

)";

}  // namespace

Result<ExtensionOwners> read_extension_owners(const PostgresLauncher& postgres,
                                              const std::vector<std::string>& databases) {
  ExtensionOwners owners;
  for (const std::string& database : databases) {
    Findings findings;
    HELIUM_TRY(add_findings(postgres, database, kListExtensionOwners, findings, kCatalogSession));
    if (findings.contains("owners")) owners[database] = findings["owners"].front();
  }
  return owners;
}

Status restore_extension_owners(const PostgresLauncher& postgres, const ExtensionOwners& owners) {
  for (const auto& [database, rows] : owners) {
    HELIUM_TRY(
        run_single_user(postgres, database, kCatalogSession + fmt::format(fmt::runtime(kSetExtensionOwners), rows)));
  }
  return {};
}

}  // namespace helium::transfer
