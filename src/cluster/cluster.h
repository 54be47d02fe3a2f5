// Where a cluster lies on disk, what its files are called, and the lock for changes to it.
//
// The folder is .helium in the current directory, or $HELIUM_REPO_DIR. Paths here are absolute; `shown` is the
// folder as the user knows it, for messages. Not thread safe.

#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "base/cluster_identity.h"
#include "base/result.h"
#include "cluster/config.h"
#include "cluster/process.h"
#include "cluster/state_store.h"
#include "io/fd.h"

namespace helium::cluster {

// Other processes poll the file's lock; other threads of this one sleep until it is their turn.
struct ClusterLock {
  std::unique_lock<std::timed_mutex> turn;
  Fd file;
};

class Cluster {
 public:
  // What exists on disk. kNotFound when there is no cluster: says how to get one.
  static Result<Cluster> open();
  // For init: nothing is read.
  static Result<Cluster> at_default_place();

  const std::filesystem::path& folder() const { return folder_; }
  const std::string& shown() const { return shown_; }
  bool exists() const { return std::filesystem::exists(config_file()); }

  // Makes the change under the cluster's lock, on what is on disk at that moment, and stores it durably. Whatever
  // `change` returns as an error leaves the file as it was. `then` hears how storing went, still under the lock.
  Status update(const std::function<Status(ClusterConfig&)>& change, const std::function<void(const Status&)>& then = {});
  // Held until the result is destroyed. kTimeout when another command keeps it.
  Result<ClusterLock> take_lock() const;
  // Writes what has changed of `config` since load(), and what was staged, without taking the lock. Tenants and branches that are
  // new get their ids and times.
  Status store();
  Status load();
  // The same for who does not hold the lock, in a time that does not grow with the number of branches. It counts on a rule:
  // tenants in `config` are changed only under the lock.
  Status refresh();
  bool has_earlier_format() const { return file_text_.contains("\"tenants\":"); }  // until the next store()
  // Of a cluster that was loaded or stored.
  StateStore& state() const { return *state_; }
  void stage(Document document) { staged_.push_back(std::move(document)); }
  // Called behind each commit of this process. Set it first thing in main.
  static inline void (*on_change)(const Cluster&, const StateChanges&) = nullptr;

  DaemonFiles pageserver_files(uint64_t id) const;
  DaemonFiles safekeeper_files(uint64_t id) const;
  DaemonFiles broker_files() const;
  DaemonFiles endpoint_files(const std::string& name) const;
  // Where layers and finished WAL go; nullopt: nowhere.
  std::optional<StoreLocation> object_store() const {
    if (config.object_store == "none") return std::nullopt;
    return StoreLocation{config.object_store.empty() ? (folder_ / "object_store").string() : config.object_store, config.s3};
  }
  std::filesystem::path endpoints_folder() const { return folder_ / "endpoints"; }

  // What its processes are told, and say to each other.
  ClusterIdentity identity() const { return {config.cluster_id, folder_.string()}; }
  // A cluster of an earlier release gets its id. Call under the lock.
  Status ensure_id();

  ClusterConfig config;

 private:
  Cluster(std::filesystem::path folder, std::string shown) : folder_(std::move(folder)), shown_(std::move(shown)) {}

  std::filesystem::path config_file() const { return folder_ / "config.json"; }
  Status open_state(bool may_create);
  Status read(bool was_untouched);

  std::filesystem::path folder_;
  std::string shown_;
  std::string file_text_;  // config.json as it was read, and what it says
  ClusterConfig in_file_;
  std::unique_ptr<StateStore> state_;
  std::vector<Document> staged_;
  mutable bool is_untouched_ = false;  // the tenants of `config` are those that state_ has read or written last
};

// A program that was built beside this one. kNotFound says how to build it.
Result<std::filesystem::path> sibling_program(std::string_view name);
// This process goes on as that program; returns only when that fails.
Status become_sibling(std::string_view name, std::vector<std::string> arguments);

}  // namespace helium::cluster
