// Declares `helium console`, `user`, `org` and `sso`.

#include "cli/arguments.h"
#include "cli/remote/admin_command.h"
#include "common/base/output.h"
#include "control/features/people/sso.h"

namespace helium::cli {
namespace {

admin::PeopleOptions people_options;

Status open_console(const ApiClient& api) {
  if (!api.is_remote()) HELIUM_TRY(local_cluster.start_unless_running());
  return HELIUM_CALL(api, print_console_link, people_options);
}

void add_user_commands(CommandLine& line) {
  CLI::App& group = *add_group(line.app, "user", "Manage the users of the console. See docs/guides/people.md.");
  const auto add = [&](const char* name, const char* description, auto command) {
    CLI::App* added = add_action(line, group, name, description, command);
    not_empty(
        added->add_option("email", people_options.user, "Email address of the user, or the id of an existing user."))
        ->required();
    return added;
  };
  CLI::App* invite = add("invite", "Print a link with which a person joins an organization.",
                         HELIUM_ADMIN_ACTION(invite_user, people_options));
  invite->add_option("--role", people_options.role, "Role of the new member: viewer, member or admin.")
      ->capture_default_str();
  add_action(line, group, "list", "List all users and their roles.", HELIUM_ADMIN_ACTION(list_users, people_options))
      ->add_flag("--json", people_options.as_json, "Print the output as JSON.");
  CLI::App* set_role =
      add("set-role", "Set a user's role in an organization.", HELIUM_ADMIN_ACTION(set_role, people_options));
  set_role->add_option("role", people_options.role, "New role: viewer, member, admin or none.")->required();
  for (CLI::App* command : {invite, set_role})
    command->add_option("--org", people_options.organization,
                        "Name or id of the organization. Default: the first one.");
  add("set-operator", "Let a user manage the cluster and all organizations.",
      HELIUM_ADMIN_ACTION(set_operator, people_options))
      ->add_flag("--revoke", people_options.revokes, "Take this right away instead.");
  add("remove", "Remove a user, with all sessions and personal API keys.",
      HELIUM_ADMIN_ACTION(remove_user, people_options));
}

void add_organization_commands(CommandLine& line) {
  CLI::App& group = *add_group(line.app, "org", "Manage organizations, which own projects.");
  add_action(line, group, "create", "Create an organization.", HELIUM_ADMIN_ACTION(create_organization, people_options))
      ->add_option("name", people_options.name, "Name of the organization.")
      ->required();
  add_action(line, group, "list", "List all organizations.", HELIUM_ADMIN_ACTION(list_organizations, people_options))
      ->add_flag("--json", people_options.as_json, "Print the output as JSON.");
  CLI::App* move = add_action(line, group, "move-project", "Give a project to another organization.",
                              HELIUM_ADMIN_ACTION(move_project, people_options));
  not_empty(move->add_option("project", people_options.project, "Name or id of the project."))->required();
  move->add_option("org", people_options.organization, "Name or id of the organization.")->required();
}

void add_sso_commands(CommandLine& line) {
  static bool reads_secret = false;
  people::SsoSettings& sso = people_options.sso;
  CLI::App& group = *add_group(line.app, "sso", "Set up single sign-on. See docs/guides/single-sign-on.md.");
  CLI::App* set = add_action(line, group, "set", "Set the OpenID Connect provider. This replaces all earlier settings.",
                             AdminAction{[](const ApiClient& api) -> Status {
                               std::string& secret = people_options.sso.client_secret;
                               if (reads_secret && (!std::getline(std::cin, secret) || secret.empty()))
                                 return fail(ErrorCode::kInvalid, "standard input has no client secret");
                               return HELIUM_CALL(api, set_sso, people_options);
                             }});
  not_empty(set->add_option("--issuer", sso.issuer, "Issuer URL of the provider."))->required();
  not_empty(set->add_option("--client-id", sso.client_id, "Client id that the provider has assigned."))->required();
  set->add_flag("--client-secret-stdin", reads_secret, "Read the client secret from standard input.");
  set->add_option("--map", people_options.mappings,
                  "Give the members of a group a role, as GROUP=ROLE or GROUP=ROLE@ORGANIZATION. The group * matches "
                  "everyone. Can be repeated.");
  set->add_option("--groups-claim", sso.groups_claim, "Claim that lists a user's groups.")->capture_default_str();
  set->add_option("--scopes", sso.scopes, "Scopes to request, separated by spaces.")->capture_default_str();
  set->add_option("--label", sso.label, "Name of the provider on the sign-in page.")->capture_default_str();
  add_action(line, group, "show", "Show the settings, and the redirect URI that the provider needs.",
             HELIUM_ADMIN_ACTION(show_sso, people_options));
  add_action(line, group, "disable", "Turn single sign-on off, and end the sessions of its users.",
             HELIUM_ADMIN_ACTION(disable_sso, people_options));
}

}  // namespace

void add_people_commands(CommandLine& line) {
  CLI::App* console = add_action(line, line.app, "console",
                                 "Print a link that signs you in to the web console once. Starts the cluster if "
                                 "necessary.",
                                 AdminAction{open_console});
  not_empty(console->add_option("--user", people_options.user,
                                "Email address or id of the user to sign in, who can then set a new password. Default: "
                                "the built-in operator."));
  add_user_commands(line);
  add_organization_commands(line);
  add_sso_commands(line);
}

}  // namespace helium::cli
