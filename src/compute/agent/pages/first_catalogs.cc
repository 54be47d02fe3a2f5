#include "compute/agent/pages/first_catalogs.h"

#include <cstdlib>
#include <cstring>
#include <set>

#include "common/pg/constants.h"

namespace helium::agent {
namespace {

constexpr uint32_t kFirstSharedCatalogs[] = {
    1260, 2676, 2677,  // pg_authid
    1261, 2695,        // pg_auth_members
    1262, 2671, 2672,  // pg_database
    2964, 2965,        // pg_db_role_setting
    1213, 2697,        // pg_tablespace
};
constexpr uint32_t kFirstCatalogs[] = {
    1259, 2662, 2663,  // pg_class
    1249, 2659,        // pg_attribute
    2610, 2678, 2679,  // pg_index
    2601,              // pg_am
    2616, 2686, 2687,  // pg_opclass
    2603, 2655,        // pg_amproc
    2615, 2684, 2685,  // pg_namespace
    1247, 2703, 2704,  // pg_type
    2617, 2688, 2689,  // pg_operator
    2602, 2653, 2654,  // pg_amop
    2605, 2661,        // pg_cast
    2690, 2696, 3379,  // indexes of pg_proc, pg_statistic and pg_statistic_ext
};
constexpr uint32_t kSecretClearingCatalogs[] = {
    1255, 2691,  // pg_proc
    2619,        // pg_statistic
    2328,        // pg_foreign_data_wrapper
    2658, 2650,  // indexes of pg_attribute and pg_aggregate
};
constexpr uint32_t kTemplate1Database = 1;

// Returns the relfilenode of a shared catalog. The map has a magic number, a count, and pairs of an OID and a
// relfilenode (PostgreSQL 15, relmapper.c).
uint32_t find_shared_relnode(const wire::BootstrapReply& bootstrap, uint32_t oid) {
  for (const wire::BootstrapFile& file : bootstrap.files) {
    if (file.path != "global/pg_filenode.map") continue;
    uint32_t pair[2];
    for (size_t offset = sizeof(pair); offset + sizeof(pair) <= file.content.size(); offset += sizeof(pair)) {
      std::memcpy(pair, file.content.data() + offset, sizeof(pair));
      if (pair[0] == oid) return pair[1];
    }
  }
  return oid;
}

}  // namespace

std::vector<vfs::RelationId> first_catalogs(const wire::BootstrapReply& bootstrap, bool will_clear_secrets) {
  constexpr std::string_view kBase = "base/";
  std::set<uint32_t> databases;
  for (const std::string& dir : bootstrap.dirs)
    if (dir.starts_with(kBase))
      databases.insert(static_cast<uint32_t>(std::strtoul(dir.c_str() + kBase.size(), nullptr, 10)));
  std::vector<vfs::RelationId> catalogs;
  for (const uint32_t oid : kFirstSharedCatalogs)
    catalogs.push_back({0, pg::kGlobalTablespace, find_shared_relnode(bootstrap, oid)});
  const auto add = [&](uint32_t database, const auto& relnodes) {
    for (const uint32_t relnode : relnodes) catalogs.push_back({database, pg::kDefaultTablespace, relnode});
  };
  const auto first_user_database = databases.lower_bound(pg::kFirstNormalObjectId);
  // initdb creates "postgres" last.
  const uint32_t postgres = first_user_database != databases.begin() ? *std::prev(first_user_database) : 0;
  if (postgres != 0) add(postgres, kFirstCatalogs);
  if (first_user_database != databases.end()) add(*first_user_database, kFirstCatalogs);
  if (will_clear_secrets && postgres > kTemplate1Database && databases.contains(kTemplate1Database)) {
    add(kTemplate1Database, kFirstCatalogs);
    for (const uint32_t database : {postgres, kTemplate1Database}) add(database, kSecretClearingCatalogs);
  }
  return catalogs;
}

}  // namespace helium::agent
