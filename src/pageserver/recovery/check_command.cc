#include "pageserver/recovery/check_command.h"

#include <sys/prctl.h>
#include <algorithm>
#include <csignal>
#include <thread>
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/object_store/read_only_store.h"
#include "common/object_store/shared_store.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/recovery/backup_check.h"

namespace helium::pageserver {
namespace {

Result<CheckDepth> parse_check_depth(std::string_view text) {
  if (text == "sizes") return CheckDepth::kSizes;
  if (text == "content") return CheckDepth::kContent;
  if (text == "history") return CheckDepth::kHistory;
  return fail(ErrorCode::kInvalid, "--check-depth must be sizes, content or history");
}

// Tenants control the WAL that the check decodes. Unlike a daemon, the check changes no owner in the store.
Status drop_root_for_check(StoreLocation& location, const std::string& copy_dir) {
  StorageGrants grants = location.is_directory()
                             ? StorageGrants{{}, {std::filesystem::absolute(location.text).lexically_normal()}}
                             : grants_for_store(location);
  if (!copy_dir.empty()) {
    HELIUM_TRY(make_dirs(copy_dir));
    grants.shared_dirs.push_back({std::filesystem::absolute(copy_dir).lexically_normal()});
  }
  HELIUM_TRY(become_storage_user("", std::move(grants)));
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // The change of the user has cleared this setting.
  return {};
}

}  // namespace

Result<int> run_backup_check(const CheckArguments& arguments, StoreLocation location, uint64_t reserve_bytes) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(arguments.tenant));
  HELIUM_ASSIGN(const CheckDepth depth, parse_check_depth(arguments.depth));
  if (arguments.drops_root) HELIUM_TRY(drop_root_for_check(location, arguments.copy_dir));
  std::shared_ptr<ObjectStore> copy;
  if (!arguments.copy_dir.empty()) {
    HELIUM_ASSIGN(copy, open_shared_directory(arguments.copy_dir));
  }
  const auto on_read = [&](std::string_view key, ByteView content) -> Status {
    if (arguments.mb_per_second != 0)
      std::this_thread::sleep_for(
          std::chrono::microseconds(content.size() * 1'000'000 / (arguments.mb_per_second << 20)));
    if (!copy) return {};
    if (std::error_code ignored; std::filesystem::space(SharedDir(arguments.copy_dir).path(), ignored).available <
                                 reserve_bytes + content.size())
      return fail(
          ErrorCode::kNoSpace,
          fmt::format("the disk of '{}' has too little free space for a copy of the project", arguments.copy_dir));
    return copy->put(key, content, PutMode::kReplace);
  };
  HELIUM_ASSIGN(const auto store, open_read_only_store(location, on_read));
  HELIUM_ASSIGN(const BackupChecks checks, check_backup(store, tenant, depth));
  if (copy) {  // No pageserver owns the tenant in the copy.
    layer::RemoteTenant copied(copy, tenant);
    if (const auto claim = copied.newest_claim())
      HELIUM_TRY(copied.claim({claim->generation + 1, std::string(layer::Claim::kNobody)}));
  }
  helium::print_to(stdout, "{}\n", format_backup_checks(checks));
  return std::ranges::all_of(checks, [](const auto& each) { return each.second.damage.empty(); }) ? 0 : 1;
}

}  // namespace helium::pageserver
