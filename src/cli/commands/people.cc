// Implements `helium console`, `user`, `org` and `sso`. They work on control.db directly, so the operator can regain
// access when nobody can sign in.
#include <iostream>

#include "cli/arguments.h"
#include "cli/text.h"
#include "common/base/output.h"
#include "control/clients/timelines.h"
#include "control/people/audit_log.h"
#include "control/people/invitations.h"
#include "control/people/sessions.h"
#include "control/people/sso.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"

namespace helium::cli {
namespace {

struct PeopleOptions {
  std::string user, name, project, role = "member", organization = people::kDefaultOrganization;
  bool as_json = false, revokes = false, reads_secret = false;
  people::SsoSettings sso;
  std::vector<std::string> mappings;
};

Status audit_command(const state::Cluster& cluster, const char* command, std::map<std::string, std::string> details,
                     std::set<std::string> organizations = {}) {
  people::AuditEntry entry = people::command_entry(fmt::format("helium {}", command), std::move(details));
  entry.organizations = std::move(organizations);
  return people::append_audit_entry(cluster, entry);
}

Status print_console_link(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const people::User user,
                options.user.empty() ? people::ensure_operator(cluster) : people::find_user(cluster, options.user));
  if (!std::ranges::all_of(node::front_daemons(cluster),
                           [](const auto& each) { return node::find_daemon(each).has_value(); })) {
    HELIUM_TRY(start_cluster(true));
    HELIUM_TRY(cluster.load());  // The start may have chosen other ports.
  }
  HELIUM_ASSIGN(const std::string secret, people::create_sign_in_link(cluster, user.id));
  HELIUM_TRY(audit_command(cluster, "console", {{"user", user.label()}}));
  print_progress("Open this link to sign in as {}. It works once, within an hour:", user.label());
  print_line("{}/sign-in#link={}", people::console_url(cluster.config), secret);
  return {};
}

Status list_users_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const std::vector<people::User> users, people::list_users(cluster));
  HELIUM_ASSIGN(const std::vector<people::Organization> organizations, people::list_organizations(cluster));
  nlohmann::json list = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows;
  for (const people::User& user : users) {
    std::vector<std::string> labels(user.is_operator, "operator");
    people::RolesByOrganization roles;
    for (const people::Organization& each : organizations) {
      if (const std::optional<people::Role> role = user.membership_in(each.id))
        labels.push_back(fmt::format("{} of {}", people::role_name(roles[each.id] = *role), each.name));
    }
    const char* method = user.is_sso() ? "sso" : user.password_hash.empty() ? "link" : "password";
    rows.push_back({user.id, user.email, method, fmt::format("{}", fmt::join(labels, ", "))});
    list.push_back({{"id", user.id},
                    {"email", user.email},
                    {"name", user.name},
                    {"sign_in", method},
                    {"is_operator", user.is_operator},
                    {"roles", roles}});
  }
  print_to(stdout, "{}",
           options.as_json ? list.dump(2) + "\n" : format_table({"ID", "EMAIL", "SIGN-IN", "ROLES"}, rows));
  return {};
}

Status invite_user_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const people::Organization organization, people::find_organization(cluster, options.organization));
  people::Invitation invitation{.email = options.user, .organization = organization.id};
  HELIUM_ASSIGN(invitation.role, people::parse_role(options.role));
  HELIUM_ASSIGN(const std::string secret, people::create_invitation(cluster, invitation));
  HELIUM_TRY(
      audit_command(cluster, "user invite", {{"email", invitation.email}, {"role", options.role}}, {organization.id}));
  print_progress("Send this link to {}. It works once, within 7 days:", invitation.email);
  print_line("{}/invitation#token={}", people::console_url(cluster.config), secret);
  return {};
}

Status set_role_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const people::Organization organization, people::find_organization(cluster, options.organization));
  HELIUM_ASSIGN(const people::User found, people::find_user(cluster, options.user));
  HELIUM_ASSIGN(const people::User user, people::update_user(cluster, found.id, [&](people::User& stored) -> Status {
                  stored.roles.erase(organization.id);
                  if (options.role == "none") return {};
                  HELIUM_ASSIGN(stored.roles[organization.id], people::parse_role(options.role));
                  return {};
                }));
  HELIUM_TRY(
      audit_command(cluster, "user set-role", {{"email", user.email}, {"role", options.role}}, {organization.id}));
  const std::optional<people::Role> role = user.membership_in(organization.id);
  print_line("The role of {} in '{}' is now {}", user.label(), organization.name,
             role ? people::role_name(*role) : "none");
  return {};
}

Status set_operator_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const people::User user, people::find_user(cluster, options.user));
  HELIUM_TRY(people::update_user(cluster, user.id, [&](people::User& stored) -> Status {
    stored.is_operator = !options.revokes;
    return {};
  }));
  HELIUM_TRY(audit_command(cluster, options.revokes ? "user set-operator --revoke" : "user set-operator",
                           {{"email", user.email}}));
  print_line("{} is {} an operator", user.label(), options.revokes ? "no longer" : "now");
  return {};
}

Status remove_user_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const people::User user, people::find_user(cluster, options.user));
  HELIUM_TRY(people::remove_user(cluster, user.id));
  HELIUM_TRY(audit_command(cluster, "user remove", {{"email", user.email}, {"user", user.id}}));
  print_line("Removed {}, with all sessions and personal API keys", user.label());
  return {};
}

Status list_organizations_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const std::vector<people::Organization> organizations, people::list_organizations(cluster));
  nlohmann::json list = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows;
  for (const people::Organization& each : organizations) {
    const auto projects = std::ranges::count_if(cluster.config.tenants, [&](const state::TenantConfig& tenant) {
      return !tenant.project.deleted && people::organization_of(tenant.project) == each.id;
    });
    rows.push_back({each.id, each.name, std::to_string(projects)});
    list.push_back({{"id", each.id}, {"name", each.name}, {"projects", projects}});
  }
  print_to(stdout, "{}", options.as_json ? list.dump(2) + "\n" : format_table({"ID", "NAME", "PROJECTS"}, rows));
  return {};
}

Status create_organization_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_ASSIGN(const people::Organization created, people::put_organization(cluster, "", options.name));
  HELIUM_TRY(audit_command(cluster, "org create", {{"name", created.name}}, {created.id}));
  print_line("Created organization '{}' with id {}", created.name, created.id);
  return {};
}

Status move_project_command(state::Cluster& cluster, const PeopleOptions& options) {
  std::set<std::string> organizations;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const people::Organization target, people::find_organization(cluster, options.organization));
    HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(config, options.project));
    organizations = {people::organization_of(tenant->project), target.id};
    people::set_organization(config.find_tenant(tenant->id)->project, target.id);
    return {};
  }));
  HELIUM_TRY(audit_command(cluster, "org move-project", {{"project", options.project}, {"to", options.organization}},
                           organizations));
  print_line("Moved project '{}' to organization '{}'", options.project, options.organization);
  return {};
}

Result<people::GroupMapping> parse_group_mapping(const state::Cluster& cluster, const std::string& text) {
  const size_t equals = text.rfind('=');
  if (equals == text.npos || equals == 0)
    return fail(ErrorCode::kInvalid, fmt::format("invalid mapping '{}'", text),
                "Use GROUP=ROLE or GROUP=ROLE@ORGANIZATION.");
  const size_t at = std::min(text.find('@', equals), text.size());
  HELIUM_ASSIGN(const people::Role role, people::parse_role(text.substr(equals + 1, at - equals - 1)));
  HELIUM_ASSIGN(
      const people::Organization organization,
      people::find_organization(cluster, at < text.size() ? text.substr(at + 1) : people::kDefaultOrganization));
  return people::GroupMapping{text.substr(0, equals), organization.id, role};
}

Status show_sso_command(state::Cluster& cluster, const PeopleOptions&) {
  HELIUM_ASSIGN(const people::SsoSettings settings, people::load_sso_settings(cluster));
  print_line("Redirect URI: {}", settings.client(people::console_url(cluster.config)).redirect_uri);
  if (settings.issuer.empty()) {
    print_line("Single sign-on is off.");
    return {};
  }
  print_line("Issuer: {}\nClient id: {}\nScopes: {}", settings.issuer, settings.client_id, settings.scopes);
  for (const people::GroupMapping& each : settings.mappings)
    print_line("Group '{}' is {} of {}", each.group, people::role_name(each.role), each.organization);
  return {};
}

Status set_sso_command(state::Cluster& cluster, const PeopleOptions& options) {
  people::SsoSettings settings = options.sso;
  if (options.reads_secret && (!std::getline(std::cin, settings.client_secret) || settings.client_secret.empty()))
    return fail(ErrorCode::kInvalid, "standard input has no client secret");
  for (const std::string& text : options.mappings) {
    HELIUM_ASSIGN(settings.mappings.emplace_back(), parse_group_mapping(cluster, text));
  }
  if (const Result<nlohmann::json> provider = people::discover_provider(settings.issuer); !provider)
    return fail(ErrorCode::kInvalid, "could not use the identity provider: " + provider.error().detail,
                "Check --issuer.");
  HELIUM_TRY(people::store_sso_settings(cluster, settings));
  HELIUM_TRY(
      audit_command(cluster, "sso set",
                    {{"issuer", settings.issuer}, {"mappings", fmt::format("{}", fmt::join(options.mappings, " "))}}));
  return show_sso_command(cluster, options);
}

Status disable_sso_command(state::Cluster& cluster, const PeopleOptions& options) {
  HELIUM_TRY(people::store_sso_settings(cluster, {}));
  HELIUM_TRY(audit_command(cluster, "sso disable", {}));
  return show_sso_command(cluster, options);
}

PeopleOptions people_options;

CLI::App* add_people_action(CommandLine& line, CLI::App& parent, const char* name, const char* description,
                            Status (*command)(state::Cluster&, const PeopleOptions&)) {
  return add_action(line, parent, name, description, [command] { return with_open_cluster(command, people_options); });
}

void add_user_commands(CommandLine& line) {
  CLI::App& group = *add_group(line.app, "user", "Manage the users of the console. See docs/guides/people.md.");
  const auto add = [&](const char* name, const char* description, auto command) {
    CLI::App* added = add_people_action(line, group, name, description, command);
    not_empty(
        added->add_option("email", people_options.user, "Email address of the user, or the id of an existing user."))
        ->required();
    return added;
  };
  CLI::App* invite = add("invite", "Print a link with which a person joins an organization.", invite_user_command);
  invite->add_option("--role", people_options.role, "Role of the new member: viewer, member or admin.")
      ->capture_default_str();
  add_people_action(line, group, "list", "List all users and their roles.", list_users_command)
      ->add_flag("--json", people_options.as_json, "Print the output as JSON.");
  CLI::App* set_role = add("set-role", "Set a user's role in an organization.", set_role_command);
  set_role->add_option("role", people_options.role, "New role: viewer, member, admin or none.")->required();
  for (CLI::App* command : {invite, set_role})
    command->add_option("--org", people_options.organization,
                        "Name or id of the organization. Default: the first one.");
  add("set-operator", "Let a user manage the cluster and all organizations.", set_operator_command)
      ->add_flag("--revoke", people_options.revokes, "Take this right away instead.");
  add("remove", "Remove a user, with all sessions and personal API keys.", remove_user_command);
}

void add_organization_commands(CommandLine& line) {
  CLI::App& group = *add_group(line.app, "org", "Manage organizations, which own projects.");
  add_people_action(line, group, "create", "Create an organization.", create_organization_command)
      ->add_option("name", people_options.name, "Name of the organization.")
      ->required();
  add_people_action(line, group, "list", "List all organizations.", list_organizations_command)
      ->add_flag("--json", people_options.as_json, "Print the output as JSON.");
  CLI::App* move =
      add_people_action(line, group, "move-project", "Give a project to another organization.", move_project_command);
  not_empty(move->add_option("project", people_options.project, "Name or id of the project."))->required();
  move->add_option("org", people_options.organization, "Name or id of the organization.")->required();
}

void add_sso_commands(CommandLine& line) {
  people::SsoSettings& sso = people_options.sso;
  CLI::App& group = *add_group(line.app, "sso", "Set up single sign-on. See docs/guides/single-sign-on.md.");
  CLI::App* set = add_people_action(
      line, group, "set", "Set the OpenID Connect provider. This replaces all earlier settings.", set_sso_command);
  not_empty(set->add_option("--issuer", sso.issuer, "Issuer URL of the provider."))->required();
  not_empty(set->add_option("--client-id", sso.client_id, "Client id that the provider has assigned."))->required();
  set->add_flag("--client-secret-stdin", people_options.reads_secret, "Read the client secret from standard input.");
  set->add_option("--map", people_options.mappings,
                  "Give the members of a group a role, as GROUP=ROLE or GROUP=ROLE@ORGANIZATION. The group * matches "
                  "everyone. Can be repeated.");
  set->add_option("--groups-claim", sso.groups_claim, "Claim that lists a user's groups.")->capture_default_str();
  set->add_option("--scopes", sso.scopes, "Scopes to request, separated by spaces.")->capture_default_str();
  set->add_option("--label", sso.label, "Name of the provider on the sign-in page.")->capture_default_str();
  add_people_action(line, group, "show", "Show the settings, and the redirect URI that the provider needs.",
                    show_sso_command);
  add_people_action(line, group, "disable", "Turn single sign-on off, and end the sessions of its users.",
                    disable_sso_command);
}

}  // namespace

void add_people_commands(CommandLine& line) {
  CLI::App* console = add_people_action(line, line.app, "console",
                                        "Print a link that signs you in to the web console once. Starts the cluster if "
                                        "necessary.",
                                        print_console_link);
  not_empty(console->add_option("--user", people_options.user,
                                "Email address or id of the user to sign in, who can then set a new password. Default: "
                                "the built-in operator."));
  add_user_commands(line);
  add_organization_commands(line);
  add_sso_commands(line);
}

}  // namespace helium::cli
