// A job is long work on a project's data, such as a diff, that runs on a thread of helium_control. Unlike an operation,
// it locks nothing and is not resumed: a job that a restart interrupts has failed.
//
// A job has a record, jobs/PROJECT/ID/job.json, and a directory for its files beside it. Nothing of a job is stored in
// control.db, because results contain the tenant's data. Both are deleted kJobRetentionMs after the job was
// created, with its project, or earlier if the project's results take too much space. All functions are thread safe.
#pragma once

#include <atomic>
#include <filesystem>
#include <functional>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "common/base/text/fields.h"
#include "control/core/operations/engine.h"

namespace helium::jobs {

using nlohmann::json;

inline constexpr state::UnixMillis kJobRetentionMs = 86'400'000;
inline constexpr size_t kRunningJobsPerProject = 4, kRunningJobsMax = 16, kStoredJobsPerProject = 200;
inline constexpr uint64_t kJobFileBytesMax = uint64_t{8} << 30, kStoredBytesPerProject = uint64_t{16} << 30;

struct Progress {
  std::string phase, message;
  uint64_t done = 0, total = 0;  // In a unit that depends on the phase. `total` is 0 if it is unknown.
};
HELIUM_FIELDS(Progress, phase, message, done, total)

BOOST_DEFINE_ENUM_CLASS(JobStatus, kRunning, kFinished, kFailed, kCanceled)

struct JobRecord {
  TenantId tenant;
  std::string kind;    // Such as "diff". It is also the prefix of the id.
  std::string id{};    // start_job() chooses one if this is empty.
  json request{};      // What was asked for. The kind of job defines it.
  int64_t key_id = 0;  // The API key that asked for the job. A child job inherits its parent's.
  JobStatus status = JobStatus::kRunning;
  Progress progress{};
  json result{};        // What the work returned or published.
  std::string error{};  // Why the job has failed, in words that the tenant may read.
  state::UnixMillis created_at = 0, ended_at = 0, expires_at = 0;
};
HELIUM_REQUIRED_FIELDS(JobRecord, kind, request, key_id, status, result, error, created_at, ended_at, expires_at)

// The handle through which the work of a running job reports its progress and notices a cancellation.
class Job {
 public:
  // An error with a public code (error_codes.h) is shown to the tenant. Other errors are logged.
  using Work = std::function<Result<json>(Job&)>;

  Job(control::Engine& engine, const JobRecord& record, std::filesystem::path dir, Job* parent)
      : engine_(engine), initial_(record), dir_(std::move(dir)), parent_(parent) {}

  control::Engine& engine() const { return engine_; }
  const TenantId& tenant() const { return initial_.tenant; }
  const std::string& id() const { return initial_.id; }
  const std::filesystem::path& dir() const { return dir_; }

  void set_progress(const Progress& progress);
  // Makes a partial result visible while the job is running. It stays if the job fails.
  void publish(const json& result);
  // If the job fails after this, its error says that an operation has stopped its compute.
  void note_lost_branch() { has_lost_branch_ = true; }
  void cancel() { is_canceled_ = true; }
  bool is_canceled() const { return is_canceled_ || (parent_ != nullptr && parent_->is_canceled()); }
  Status check_not_canceled() const;  // Errors: kCanceled.

  // Calls `action` after the job's result has become visible, so that slow clean-up does not delay the result.
  void after_end(std::function<void()> action);
  // Runs `work` on this thread as a job with its own record and directory, and returns the id of that job. It shares
  // this job's slot, progress and cancellation.
  Result<std::string> run_child(JobRecord record, const Work& work);
  // Runs `work`, stores the outcome in the job's record, and runs the actions of after_end(). Only job.cc calls it.
  Status run(const Work& work);

 private:
  control::Engine& engine_;
  const JobRecord initial_;  // The record as it was at the start.
  const std::filesystem::path dir_;
  Job* const parent_;
  std::atomic<bool> is_canceled_ = false, has_lost_branch_ = false;
  Mutex mutex_;
  std::vector<std::function<void()>> after_end_ GUARDED_BY(mutex_);
};

// Reads the stored jobs, and marks those that were running as failed. helium_control calls it once before it serves
// requests.
Status open_jobs(const state::Cluster& cluster);

// Starts `work` on the work queue. Errors: kTooManyRequests if the project or the server runs too many jobs,
// and kNoSpace.
Result<JobRecord> start_job(control::Engine& engine, JobRecord record, Job::Work work);
// Returns the job's record after it has ended or `wait` has passed. Errors: kObjectNotFound.
Result<JobRecord> find_job(const TenantId& tenant, const std::string& id, Timeout wait = Timeout(0));
std::filesystem::path job_dir(const TenantId& tenant, const std::string& id);
// Asks a running job to stop, and returns at once. Does nothing if the job has ended or does not exist.
void cancel_job(const TenantId& tenant, const std::string& id);
// Keeps a job that has ended for at least half of kJobRetentionMs from now. Does nothing if the job is running or does
// not exist. Only one thread may call it.
void keep_job(const TenantId& tenant, const std::string& id);
// Deletes a job that has ended, with its files. Does nothing if the job is running or does not exist. It also cancels
// or deletes the jobs whose id is `id`, a dot and a suffix. Such a job derives a file from this job's result.
void delete_job(const TenantId& tenant, const std::string& id);
// Cancels or deletes the jobs of deleted projects and those that have expired. `cluster` must have been loaded after
// `now`. Call it periodically.
void remove_old_jobs(const state::Cluster& cluster, state::UnixMillis now);

// Calls `work`, and returns an exception as an error. The text of a JSON exception is dropped, because it may quote
// data.
Result<json> run_catching(Job& job, const Job::Work& work);

}  // namespace helium::jobs
