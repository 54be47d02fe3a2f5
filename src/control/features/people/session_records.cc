#include "control/features/people/session_records.h"

#include "control/features/people/records.h"

namespace helium::people {

Result<std::vector<state::Document>> session_removals(const state::Cluster& cluster, const std::string& user,
                                                      const std::string& except) {
  std::vector<state::Document> removals;
  for (const char* kind : {kSessionKind, kLinkKind}) {
    HELIUM_ASSIGN(const auto sessions, load_all<Session>(cluster, kind));
    for (const Session& session : sessions) {
      if (session.user == user && session.id != except) removals.push_back({kind, session.id});
    }
  }
  return removals;
}

}  // namespace helium::people
