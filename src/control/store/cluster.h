// Cluster is a cluster directory with its stored state, and the lock that guards changes.
//
// Not thread safe.

#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>
#include <string>

#include "common/base/result.h"
#include "common/base/threads/blocking_check.h"
#include "common/io/fd.h"
#include "common/state/cluster_dir.h"
#include "control/store/state_store.h"

namespace helium::state {

// Holds the cluster lock. Other processes poll the file lock, and other threads of this process block on the mutex.
// All projects share this lock, so its holder only reads and writes local state. Slow work needs a WorkLock instead.
struct ClusterLock {
  std::unique_lock<std::timed_mutex> thread_lock;
  Fd file;
  NoBlockingScope no_blocking = {};
};

class Cluster : public ClusterDir {
 public:
  // Loads the existing cluster. If there is none, returns kNotFound with a hint on how to create one.
  static Result<Cluster> open();
  // Locates the cluster directory without reading its state. Used by init.
  static Result<Cluster> locate();

  // True if the directory has config.json, or a control.db from which it can be written.
  bool exists() const;

  // Takes the cluster lock, reloads the state, applies `change`, and stores the result durably. If `change` returns an
  // error, nothing is stored. Otherwise `after_store` is called with the result of storing, while the lock is still
  // held.
  Status update(const std::function<Status(ClusterConfig&)>& change,
                const std::function<void(const Status&)>& after_store = {});
  // Like update(), but `change` may modify no tenant other than `tenant` and those passed to will_change(). The cost
  // then does not depend on the other tenants.
  Status update(const TenantId& tenant, const std::function<Status(ClusterConfig&)>& change,
                const std::function<void(const Status&)>& after_store = {});
  // Takes the cluster lock until the result is destroyed. Returns kTimeout if another command holds it for too long.
  Result<ClusterLock> take_lock() const;
  // Writes the changes made to `config` since load(), and the documents queued by stage(). Does not take the lock.
  // Assigns ids and creation times to new tenants and branches.
  Status store();
  // Rereads config.json and control.db into `config`, discarding changes that were not stored.
  Status load();
  // Like load(), but the caller promises to modify no other tenant until it loads again. Loading and storing then cost
  // nothing for the other tenants. Call it directly after take_lock(). With an invalid id, no tenant may change.
  Status load(const TenantId& tenant);
  // Extends the promise of load(tenant) or update(tenant) to one more tenant.
  void will_change(const TenantId& tenant);
  // Like load(), but for callers that do not hold the cluster lock. It copies only what other writers have changed, so
  // its cost does not grow with the number of branches. This is correct because callers modify the tenants in `config`
  // only while they hold the cluster lock.
  Status refresh();
  // Refreshes `source` and takes its tenants, so that both objects keep each unchanged tenant in the same memory. That
  // is much faster than loading them. It invalidates all references to the tenants of both. Call refresh() afterwards.
  Status share_tenants_of(Cluster& source);

  // If true, loading uses the stored configuration while config.json has an invalid edit. Otherwise it fails. Daemons
  // use it, so that a typo stops nothing that is running. Set it before starting threads.
  static inline bool ignores_invalid_edits = false;
  // Valid only after the cluster has been loaded or stored.
  StateStore& state() const { return *state_; }
  bool has_state() const { return state_ != nullptr; }
  // Queues a document, which the next store() writes in the same commit as the other changes.
  void stage(Document document) { staged_.push_back(std::move(document)); }
  // Called after each commit to control.db by this process. Set it at the start of main().
  static inline void (*on_change)(const Cluster&, const StateChanges&) = nullptr;
  // Called before each such commit that changes a timeline. The documents that it returns join the commit.
  static inline std::vector<Document> (*documents_for_changes)(const Cluster&, const StateChanges&) = nullptr;

 private:
  explicit Cluster(ClusterDir dir) : ClusterDir(std::move(dir)) { knows_tenants_ = true; }

  std::filesystem::path config_file() const { return dir_ / "config.json"; }
  Status open_state(bool may_create);
  Status read_config_file(bool is_first_read);

  Status read(const TenantScope& modified, TenantScope writable);
  Status update_within(TenantScope writable, const std::function<Status(ClusterConfig&)>& change,
                       const std::function<void(const Status&)>& after_store);

  std::string file_text_;  // The text of config.json as last read. file_config_ is its decoded form.
  ClusterConfig file_config_;
  std::string published_text_;  // What kNodeConfigFile is known to have had.
  std::unique_ptr<StateStore> state_;
  std::vector<Document> staged_;

  TenantScope writable_;           // The tenants in `config` that the caller may have modified since the last read.
  bool is_store_limited_ = false;  // True if store() needs to compare only the tenants in writable_.
  // False if the lock was taken since the last read. The caller may then have modified tenants outside writable_.
  mutable bool is_unmodified_ = false;
};

// These two functions call StateFiles for a loaded cluster.
Result<std::string> load_file(const Cluster& cluster, const std::string& path);
Status store_file(const Cluster& cluster, const std::string& path, const std::string& content);

// Makes all files and their documents equal, and imports new files in keys/. Call it before and after starting the
// proxy, which reads its CA and creates it if there is none.
Status sync_state_files(const Cluster& cluster);

// Like read_keys(), but the keyring can be changed, and a missing file is written again from control.db.
Result<auth::Keyring> open_keys(const Cluster& cluster);

}  // namespace helium::state
