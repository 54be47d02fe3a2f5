// Declares the group `helium store`, and implements its commands `list`, `get` and `reinstate-key`.

#include <cerrno>
#include <cstdio>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/object_store/encryption/encrypted_store.h"
#include "common/object_store/open_store.h"
#include "common/object_store/read_only_store.h"
#include "control/restore/cluster_restore.h"
#include "cli/offline/commands/backup.h"

namespace helium::cli {
namespace {

struct StoreReadArguments {
  StoreLocation location;  // It is empty for this cluster's store.
  std::string key_file, name, encryption = "on";
  bool as_json = false;
};

Result<StoreLocation> find_selected_store(const StoreReadArguments& arguments) {
  if (!arguments.location.text.empty()) {
    HELIUM_ASSIGN(const backup::ClusterKey key, read_cluster_key(arguments.key_file));
    return restore::with_key_if_encrypted(arguments.location, key, arguments.encryption);
  }
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  if (!cluster.object_store()) return fail(ErrorCode::kInvalid, "this cluster has no object store");
  return *cluster.object_store();
}

Result<std::shared_ptr<ObjectStore>> open_store_to_read(const StoreReadArguments& arguments) {
  HELIUM_ASSIGN(const StoreLocation location, find_selected_store(arguments));
  return open_read_only_store(location);
}

Status list_objects(const StoreReadArguments& arguments) {
  if (!arguments.name.empty() && (arguments.name + "/").starts_with(kDataKeyPrefix))
    return fail(ErrorCode::kInvalid, "this command does not list the encryption keys",
                "Run 'helium store keys' to see their versions, or list them with the object store's own tools.");
  HELIUM_ASSIGN(const auto store, open_store_to_read(arguments));
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store->list(arguments.name));
  json all = json::array();
  for (const ObjectInfo& object : objects) {
    if (arguments.as_json)
      all.push_back({{"name", object.key}, {"size_bytes", object.size}});
    else
      print_line("{}", object.key);
  }
  if (arguments.as_json) print_line("{}", all.dump(2));
  return {};
}

Status print_object(const StoreReadArguments& arguments) {
  HELIUM_ASSIGN(const auto store, open_store_to_read(arguments));
  HELIUM_ASSIGN(const Bytes content, store->get(arguments.name));
  if (content.empty() || (std::fwrite(content.data(), content.size(), 1, stdout) == 1 && std::fflush(stdout) == 0))
    return {};
  return fail_errno("write to the standard output", errno);
}

// It does not check the marker, which may be the very object that needs the key.
Status reinstate_key_of_object(const StoreReadArguments& arguments) {
  HELIUM_ASSIGN(const StoreLocation location, find_selected_store(arguments));
  if (location.key_file.empty()) return fail(ErrorCode::kInvalid, "the object store is not encrypted");
  HELIUM_ASSIGN(const auto stored, open_store({location.text, location.s3}));
  EncryptedStore store(stored, wrapping_keys_in(location.key_file));
  HELIUM_ASSIGN(const uint64_t id, store.key_id_of(arguments.name));
  HELIUM_TRY(store.keys().reinstate(key_owner_of(arguments.name), id));
  print_line("Objects with key version {} can be read again. Run 'helium store rewrite' to give them the newest key.",
             data_key_version(id));
  return {};
}

void add_store_read_options(const Command& command, StoreReadArguments& arguments) {
  command
      .nonempty("--object-store", arguments.location.text,
                "A directory or s3://BUCKET/PREFIX to use without a cluster. Default: this cluster's store.")
      .nonempty("--key-file", arguments.key_file, "File with the output of 'helium cluster key'.")
      .needs("--object-store");
  command.get()->get_option("--object-store")->needs("--key-file");
  add_required_encryption_option(command, arguments.encryption);
  add_s3_options(*command.get(), arguments.location.s3);
}

void add_store_move_command(const Command& group) {
  static admin::StoreMoveArguments move;
  const Command command =
      add_command(group, "move", "Move the running cluster to another object store, or follow that move.",
                  HELIUM_ADMIN_ACTION(move_store, move));
  command
      .nonempty("url", move.target.text,
                "The new store, which must be empty: s3://BUCKET/PREFIX, or the absolute path of a directory.")
      .option("--store-encryption", move.encryption,
              "Whether the new store is encrypted. Default: 'on' for a bucket, and as before for a directory.")
      .check(CLI::IsMember({"on", "off"}));
  add_s3_options(*command.get(), move.target.s3);
  for (const char* name : {"--store-encryption", "--s3-endpoint", "--s3-region", "--s3-keys-file", "--s3-ca-file"})
    command.get()->get_option(name)->needs("url");
  command
      .flag("--old-store-is-lost", move.is_old_store_lost, "Copy nothing, and give up all data that no local disk has.")
      .needs("url");
  command.flag("--no-wait", move.skips_wait, "Print the progress once, and return.")
      .flag("--cancel", move.cancels, "End the running move, and stay on the old store.");
  command.last_option()->excludes("url");
  command.after_parsing([] {
    for (std::string* path : {&move.target.s3.keys_file, &move.target.s3.ca_file}) {
      if (!path->empty()) *path = std::filesystem::absolute(*path).lexically_normal();
    }
  });
}

}  // namespace

void add_store_commands(CommandLine& line) {
  static StoreReadArguments read;
  static std::string project;
  static bool as_json = false, rewrites = false;
  constexpr const char* kProjectHelp = "Name or id of the only project to change. Default: all projects.";
  const Command group = line.group("store", "Read the object store, move it, and rotate its encryption keys.");
  add_store_read_options(add_command(group, "list", "Print the names of objects, except the encryption keys.",
                                     [] { return list_objects(read); })
                             .option("prefix", read.name, "Beginning of the names, such as audit/.")
                             .json_flag(read.as_json),
                         read);
  add_store_read_options(
      add_command(group, "get", "Write an object to the standard output, and decrypt it if necessary.",
                  [] { return print_object(read); })
          .nonempty("name", read.name, "Name of the object.", kRequired),
      read);
  add_store_move_command(group);
  add_command(group, "keys", "Show the key versions of each project, and whether erasures are complete.",
              HELIUM_ADMIN_ACTION(list_store_keys, as_json))
      .json_flag(as_json);
  add_command(group, "rotate-key", "Give projects a new encryption key for their new objects.",
              HELIUM_ADMIN_ACTION(rotate_project_keys, project, rewrites))
      .nonempty("--only-project", project, kProjectHelp)
      .flag("--rewrite", rewrites, "Also encrypt the existing objects with the new key.");
  add_command(group, "rewrite",
              "Encrypt all objects with their newest key. If that key is an hour old, retire the older keys.",
              HELIUM_ADMIN_ACTION(rewrite_store, project))
      .nonempty("--only-project", project, kProjectHelp);
  add_store_read_options(
      add_command(group, "reinstate-key", "Accept the retired key of an object that arrived after a rewrite.",
                  [] { return reinstate_key_of_object(read); })
          .nonempty("name", read.name, "Name of the object.", kRequired),
      read);
}

}  // namespace helium::cli
