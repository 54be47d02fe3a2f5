#include "control/api/access/policy.h"

#include <fmt/format.h>

#include "common/state/error_codes.h"

namespace helium::api {
namespace {

Status deny(std::string message, std::string hint = "") {
  return fail(kPermissionDenied, std::move(message), std::move(hint));
}

Status deny_protected(const AccessFacts& facts, std::string_view action) {
  return deny(fmt::format("branch '{}' is protected, so {} cannot {}", facts.protected_branch,
                          facts.is_project_key ? "a project key" : "a member", action),
              advice_for_non_admin(facts.is_project_key) + ".");
}

Status check_kind_of_caller(Permission permission, const AccessFacts& facts) {
  using enum Permission;
  if (facts.is_restricted_key && !facts.is_open_to_restricted_keys)
    return deny("this API key is restricted to its own branches and cannot make this request",
                "Ask a person to do it.");
  if (facts.is_read_only_key && permission != kRead)
    return deny("this API key is read-only", "Use a key that is not read-only.");
  if (facts.is_project_key && permission != kRead && permission != kChange && permission != kPasswords &&
      permission != kAnyWriter)
    return deny("this API key is limited to one project", "Use a key that is valid for all projects.");
  // Otherwise the holder of an expiring key could give themselves an account that lasts.
  if (facts.is_expiring_key && !facts.is_get && (permission == kPeople || permission == kOperator))
    return deny("an API key that expires cannot make this request", "Use the console, or a key that does not expire.");
  if (facts.has_inactive_creator && !facts.is_get && permission == kPeople)
    return deny("this API key cannot manage people, because its creator does not use the required single sign-on",
                "Use the console, or let an admin create a new key.");
  if (permission == kSession && !facts.has_session) return deny("this route needs a console session, not an API key");
  if (permission == kOperator && !facts.is_operator) return deny("only the server's operator can make this request");
  return {};
}

Status check_role(Permission permission, const AccessFacts& facts, people::Role needed) {
  HELIUM_TRY(check_kind_of_caller(permission, facts));
  if (facts.scope.empty()) return {};
  if (!facts.role) return fail(kObjectNotFound, facts.scope + " not found");
  if (*facts.role >= needed) return {};
  return deny(fmt::format("this request needs the role {}, but you have the role {}", people::role_name(needed),
                          people::role_name(*facts.role)),
              fmt::format("Ask an admin of the {}.", facts.scope));
}

Status check_copy(const AccessFacts& facts) {
  if (facts.is_admin() || facts.allows_copies || facts.protected_branch.empty()) return {};
  return deny_protected(facts, fmt::format("copy its data while the project's setting {} is false", kCopySetting));
}

}  // namespace

Status decide_access(Permission permission, const AccessFacts& facts) {
  using enum Permission;
  if (permission != kPublic && !facts.is_authenticated) return deny("the caller is unknown");
  switch (permission) {
    case kRead: return check_role(permission, facts, people::Role::kGuest);
    case kAccount: return check_role(permission, facts, people::Role::kViewer);
    case kChange:
    case kPasswords:
      HELIUM_TRY(check_role(permission, facts, people::Role::kMember));
      return facts.is_admin() || facts.protected_branch.empty() ? Status() : deny_protected(facts, "make this request");
    case kAnyWriter:
    case kNewProject: return check_role(permission, facts, people::Role::kMember);
    case kAllProjects:
    case kPeople:
    case kOperator:
    case kSession: return check_role(permission, facts, people::Role::kAdmin);
    case kPublic: return facts.is_at_console ? Status() : deny("this route is served only at the console's address");
    case kUseBranch:
    case kSeeResult:
      if (!facts.is_restricted_key || facts.is_own) return {};
      return deny("this API key can use only the expiring branches that it has created",
                  "Create a branch, and work on that.");
    case kCopyBranch: return check_copy(facts);
    case kReadRows:
      HELIUM_TRY(check_copy(facts));
      if (facts.is_command_line || facts.is_address_allowed) return {};
      return deny("your address is not in the project's list of allowed addresses",
                  "Send the request from an address in allowed_ips.");
    case kUndo: return facts.is_restricted_key ? deny("a restricted key cannot request an undo") : Status();
    case kServerCommand:
      return facts.is_command_line || facts.runs_server_commands
                 ? Status()
                 : deny("only a command on the server can do this",
                        "From another machine, use a key of 'helium api-key create NAME --server-commands'.");
  }
  return deny("the permission is unknown");
}

}  // namespace helium::api
