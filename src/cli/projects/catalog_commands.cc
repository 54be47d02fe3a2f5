// Implements `helium role` and `helium database`.
#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "common/base/text/percent_encoding.h"

namespace helium::cli {
namespace {

struct CatalogArguments {
  std::string branch, name, new_name, owner;
  bool has_no_login = false;
  LocaleOptions locale;
};
CatalogArguments catalog_arguments;

// The roles or the databases of one branch.
struct Collection {
  const ProjectClient& project;
  json branch;
  std::string kind;  // "role" or "database"

  std::string path() const { return fmt::format("{}/{}s", project.path_of(branch), kind); }
  Result<json> list() const { return project.list_in(branch, kind + "s"); }
  // Returns the path of the entry that the command names, after checking that it exists.
  Result<std::string> entry_path() const {
    HELIUM_ASSIGN(const json entries, list());
    HELIUM_TRY(pick_by_name(entries, kind, catalog_arguments.name));
    return path() + "/" + percent_encode(catalog_arguments.name);
  }
  std::string describe(const std::string& verb) const {
    return fmt::format("{} {} '{}' on branch '{}'.", verb, kind, catalog_arguments.name, field_text(branch, "name"));
  }
};

Status list_collection(const Collection& collection) {
  HELIUM_ASSIGN(const json entries, collection.list());
  const bool is_role = collection.kind == "role";
  std::vector<std::vector<std::string>> rows;
  for (const json& each : entries) {
    const std::string login = field_text(each, "authentication_method") == "no_login" ? "no" : "yes";
    rows.push_back(
        {field_text(each, "name"), is_role ? login : field_text(each, "owner_name"), field_time(each, "created_at")});
  }
  return print_rows(entries, {"NAME", is_role ? "LOGIN" : "OWNER", "CREATED"}, rows);
}

Status show_collection_entry(const Collection& collection) {
  HELIUM_ASSIGN(const json entries, collection.list());
  HELIUM_ASSIGN(const json entry, pick_by_name(entries, collection.kind, catalog_arguments.name));
  return print_fields(entry, {{"Name", field_text(entry, "name")},
                              {"Owner", field_text(entry, "owner_name")},
                              {"Locale", field_text(entry, "locale")},
                              {"Locale provider", field_text(entry, "locale_provider")},
                              {"Authentication", field_text(entry, "authentication_method")},
                              {"Created", field_time(entry, "created_at")}});
}

Status delete_collection_entry(const Collection& collection) {
  HELIUM_ASSIGN(const std::string path, collection.entry_path());
  HELIUM_ASSIGN(const json response, collection.project.api.change("DELETE", path));
  return print_result(response.is_null() ? response : response.at(collection.kind), collection.describe("Deleted"));
}

// Only the password goes to stdout, for use in scripts.
Status print_role_password(const json& role, const std::string& message) {
  if (!api_options().as_json) print_progress("{}", message);
  return api_options().as_json || role.contains("password") ? print_result(role, field_text(role, "password"))
                                                            : Status();
}

Status create_role(const Collection& roles) {
  const json role{{"name", catalog_arguments.name}, {"no_login", catalog_arguments.has_no_login}};
  HELIUM_ASSIGN(const json response, roles.project.api.change("POST", roles.path(), {{"role", role}}));
  return print_role_password(response.at("role"), roles.describe("Created"));
}

Status reset_role_password(const Collection& roles) {
  HELIUM_ASSIGN(const std::string path, roles.entry_path());
  HELIUM_ASSIGN(const json response, roles.project.api.change("POST", path + "/reset_password"));
  return print_role_password(response.at("role"), roles.describe("Reset the password of"));
}

Status reveal_role_password(const Collection& roles) {
  HELIUM_ASSIGN(const std::string path, roles.entry_path());
  HELIUM_ASSIGN(const json response, roles.project.api.get(path + "/reveal_password"));
  return print_result(response, field_text(response, "password"));
}

// Returns the role that --owner names. The default is the only role, or else the owner of all existing databases.
Result<std::string> choose_database_owner(const Collection& databases) {
  HELIUM_ASSIGN(const json roles, databases.project.list_in(databases.branch, "roles"));
  if (!catalog_arguments.owner.empty()) {
    HELIUM_TRY(pick_by_name(roles, "role", catalog_arguments.owner));
    return catalog_arguments.owner;
  }
  if (roles.size() == 1) return field_text(roles[0], "name");
  HELIUM_ASSIGN(const json existing, databases.list());
  std::set<std::string> owners;
  for (const json& each : existing) owners.insert(field_text(each, "owner_name"));
  if (owners.size() == 1) return *owners.begin();
  return fail(ErrorCode::kInvalid, "the database needs an owner",
              roles.empty() ? "Create a role with 'helium role create NAME'."
                            : "Choose a role with --owner. " + pick_by_name(roles, "role", "").error().hint);
}

Status create_database(const Collection& databases) {
  HELIUM_ASSIGN(const std::string owner, choose_database_owner(databases));
  json database{{"name", catalog_arguments.name}, {"owner_name", owner}};
  catalog_arguments.locale.fill(database);
  HELIUM_ASSIGN(const json response, databases.project.api.change("POST", databases.path(), {{"database", database}}));
  return print_result(response.at("database"), databases.describe("Created"));
}

Status update_database(const Collection& databases) {
  HELIUM_ASSIGN(const std::string path, databases.entry_path());
  json change;
  if (catalog_arguments.owner.empty()) {
    change["name"] = catalog_arguments.new_name;
  } else {
    HELIUM_ASSIGN(change["owner_name"], choose_database_owner(databases));
  }
  HELIUM_ASSIGN(const json response, databases.project.api.change("PATCH", path, {{"database", change}}));
  return print_result(response.at("database"),
                      databases.describe(change.contains("name") ? "Renamed" : "Changed the owner of"));
}

// Adds a command to the group `role` or `database`.
Command add_collection_command(const Command& group, const std::string& name, const char* description,
                               Status (*action)(const Collection&)) {
  const std::string kind = group.get()->get_name();
  const Command command = add_command(group, name, description, [kind, action](const ProjectClient& project) -> Status {
    HELIUM_ASSIGN(const json branch, project.find_branch(catalog_arguments.branch));
    return action({project, branch, kind});
  });
  command.nonempty("--branch", catalog_arguments.branch, "Name or ID of the branch. Default: the default branch.");
  if (name == "list") return command;
  return command.nonempty(name == "create" ? "name" : kind, catalog_arguments.name, "Name of the " + kind + ".",
                          kRequired);
}

}  // namespace

void LocaleOptions::add_to(const Command& command, const std::string& default_locale) {
  command.nonempty("--locale", name,
                   "Locale that sorts text, such as en-US with the provider icu. Default: " + default_locale + ".");
  command.nonempty("--locale-provider", provider, "Provider of the locale: libc, icu or builtin. Default: libc.");
}

void LocaleOptions::fill(json& object) const {
  if (!name.empty()) object["locale"] = name;
  if (!provider.empty()) object["locale_provider"] = provider;
}

void add_role_commands(CommandLine& line) {
  const Command group = line.group("role", "Manage the PostgreSQL roles of a branch.");
  const auto add = std::bind_front(add_collection_command, group);
  add("list", "List the roles of a branch.", list_collection);
  add("create", "Create a role, and print its password.", create_role)
      .flag("--no-login", catalog_arguments.has_no_login, "Create a role that cannot log in.");
  add("get", "Show a role.", show_collection_entry);
  add("password", "Print the stored password of a role.", reveal_role_password);
  add("reset-password", "Give a role a new password, and print it.", reset_role_password);
  add("delete", "Delete a role.", delete_collection_entry);
}

void add_database_commands(CommandLine& line) {
  const Command group = line.group("database", "Manage the databases of a branch.");
  const auto add = std::bind_front(add_collection_command, group);
  add("list", "List the databases of a branch.", list_collection);
  const Command create = add("create", "Create a database.", create_database);
  create.nonempty("--owner", catalog_arguments.owner,
                  "Role that owns the database. Default: the owner of the other databases.");
  catalog_arguments.locale.add_to(create, "the project's");
  add("get", "Show a database.", show_collection_entry);
  add("rename", "Rename a database.", update_database)
      .nonempty("new_name", catalog_arguments.new_name, "New name of the database.", kRequired);
  add("set-owner", "Change the owner of a database.", update_database)
      .nonempty("role", catalog_arguments.owner, "Name of the new owner.", kRequired);
  add("delete", "Delete a database with all its data.", delete_collection_entry);
}

}  // namespace helium::cli
