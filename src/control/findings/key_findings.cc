#include "control/findings/key_findings.h"

#include "control/core/api_keys.h"
#include "control/features/people/records.h"
#include "control/features/people/sso.h"

namespace helium::findings {

void add_key_findings(const state::Cluster& cluster, Findings& findings) {
  constexpr int kNoticeDays = 7;
  const state::UnixMillis now = state::unix_millis();
  for (const control::ApiKey& key : control::list_api_keys(cluster).value_or(std::vector<control::ApiKey>())) {
    if (key.source_user.empty()) continue;
    const Result<people::User> creator = people::load_user(cluster, key.source_user);
    if (!creator || !creator->is_sso()) continue;
    const state::UnixMillis end = creator->signed_in_at + people::kSsoKeyDays * people::kDayMs;
    if (now < end - kNoticeDays * people::kDayMs || key.has_expired(std::max(now, end))) continue;
    findings.add("key_creator_inactive",
                 fmt::format("API key {} does not work after {}, unless its creator, user {}, signs in.", key.id,
                             state::rfc3339(end), creator->id));
  }
}

}  // namespace helium::findings
