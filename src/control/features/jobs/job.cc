#include "control/features/jobs/job.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <map>
#include <memory>
#include <set>

#include "common/base/log.h"
#include "common/base/threads/thread.h"
#include "common/io/durable_file.h"
#include "control/core/public_error.h"
#include "control/store/documents.h"

namespace helium::jobs {

namespace {

namespace fs = std::filesystem;

constexpr const char* kRecordFileName = "job.json";

// What stays in memory of a job. The record of a job that has ended is read from its file, because results can be
// large.
struct JobEntry {
  state::UnixMillis created_at = 0, expires_at = 0;
  uint64_t stored_bytes = 0;
  std::optional<JobRecord> record{};  // Set while the job runs, and if its record could not be written.
  Job* running = nullptr;
};
using ProjectJobs = std::map<std::string, JobEntry>;

struct JobTable {
  Mutex mutex;
  CondVar ended;
  fs::path dir GUARDED_BY(mutex);  // Empty until open_jobs().
  std::map<TenantId, ProjectJobs> projects GUARDED_BY(mutex);
  std::multiset<TenantId> threads GUARDED_BY(mutex);  // One element for each thread, until its clean-up has ended.

  JobEntry* find(const TenantId& tenant, const std::string& id) REQUIRES(mutex) {
    const auto project = projects.find(tenant);
    return project != projects.end() && project->second.contains(id) ? &project->second.at(id) : nullptr;
  }
};
JobTable& job_table = *new JobTable;  // Never destroyed, because the threads of jobs are not joined.

// The record is not synced. After a power failure it may be unreadable, and open_jobs() then deletes the job. The
// program has already synced its files.
Status write_record(const fs::path& dir, const JobRecord& record) {
  const std::string text = json_text(record);
  const fs::path temporary = dir / "job.json.new";
  HELIUM_ASSIGN(const Fd file, open_file(temporary, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  HELIUM_TRY(pwrite_all(file, as_bytes(text), 0));
  if (::rename(temporary.c_str(), (dir / kRecordFileName).c_str()) != 0)
    return fail_errno("could not store the record of a job", errno);
  return {};
}

Result<JobRecord> read_record(const TenantId& tenant, const fs::path& dir) {
  HELIUM_ASSIGN(const std::string text, read_text_file(dir / kRecordFileName));
  HELIUM_ASSIGN(JobRecord record, decode_document<JobRecord>("job", text));
  record.tenant = tenant;
  record.id = dir.filename();
  return record;
}

std::vector<fs::path> entries_of(const fs::path& dir) {
  std::vector<fs::path> paths;
  std::error_code error;
  for (fs::directory_iterator each(dir, error); !error && each != fs::directory_iterator(); each.increment(error))
    paths.push_back(each->path());
  return paths;
}

uint64_t bytes_in(const fs::path& dir) {
  uint64_t bytes = 0;
  for (const fs::path& path : entries_of(dir)) {
    if (struct stat status; ::lstat(path.c_str(), &status) == 0) bytes += static_cast<uint64_t>(status.st_size);
  }
  return bytes;
}

void remove_tree(const fs::path& dir) {
  std::error_code error;
  fs::remove_all(dir, error);
}

// Returns the oldest jobs that must be deleted for the project to stay within its limits. It never returns the newest.
std::vector<std::string> jobs_over_limit(const ProjectJobs& jobs) {
  std::vector<std::pair<state::UnixMillis, std::string>> by_age;
  for (const auto& [id, entry] : jobs) {
    if (entry.running == nullptr) by_age.emplace_back(entry.expires_at, id);
  }
  std::ranges::sort(by_age, std::greater());
  std::vector<std::string> excess;
  uint64_t bytes = 0;
  for (size_t i = 0; i < by_age.size(); ++i) {
    bytes += jobs.at(by_age[i].second).stored_bytes;
    if (i > 0 && (i >= kStoredJobsPerProject || bytes > kStoredBytesPerProject)) excess.push_back(by_age[i].second);
  }
  return excess;
}

// Creates the job's directory and its entry.
Result<std::unique_ptr<Job>> register_job(control::Engine& engine, JobRecord& record, Job* parent) {
  if (record.id.empty()) record.id = record.kind + "-" + hex(random_id_bytes()).substr(0, 20);
  record.created_at = state::unix_millis();
  record.expires_at = record.created_at + kJobRetentionMs;
  const fs::path files = job_dir(record.tenant, record.id);
  auto job = std::make_unique<Job>(engine, record, files, parent);
  const MutexLock lock(job_table.mutex);  // remove_old_jobs() removes the directories of projects under this lock.
  if (job_table.find(record.tenant, record.id)) return fail(kObjectConflict, "a job with this id already exists");
  std::error_code error;
  fs::create_directories(files, error);
  if (error) return fail_errno("could not create the directory of a job", error.value());
  if (const Status written = write_record(files.parent_path(), record); !written) {
    remove_tree(files.parent_path());
    return fail(written.error());
  }
  job_table.projects[record.tenant][record.id] = {
      .created_at = record.created_at, .expires_at = record.expires_at, .record = record, .running = job.get()};
  return job;
}

}  // namespace

void Job::set_progress(const Progress& progress) {
  if (parent_ != nullptr) parent_->set_progress(progress);
  const MutexLock lock(job_table.mutex);
  if (JobEntry* entry = job_table.find(tenant(), id()); entry && entry->running) entry->record->progress = progress;
}

void Job::publish(const json& result) {
  const MutexLock lock(job_table.mutex);
  if (JobEntry* entry = job_table.find(tenant(), id()); entry && entry->running) entry->record->result = result;
}

Status Job::check_not_canceled() const {
  return is_canceled() ? fail(ErrorCode::kCanceled, "the job was canceled") : Status();
}

void Job::after_end(std::function<void()> action) {
  const MutexLock lock(mutex_);
  after_end_.push_back(std::move(action));
}

Result<std::string> Job::run_child(JobRecord record, const Work& work) {
  if (record.key_id == 0) record.key_id = initial_.key_id;
  HELIUM_ASSIGN(const std::unique_ptr<Job> child, register_job(engine_, record, this));
  HELIUM_TRY(child->run(work));
  return record.id;
}

Status Job::run(const Work& work) {
  Result<json> outcome = run_catching(*this, work);
  if (!outcome && has_lost_branch_)
    outcome = fail(kObjectConflict, "a branch was restored, disabled or deleted while the job read it",
                   "Start the job again.");
  if (!outcome && is_canceled()) outcome = fail(check_not_canceled().error());
  JobRecord record = *find_job(tenant(), id());
  record.ended_at = state::unix_millis();
  record.progress = {};
  record.status = outcome ? JobStatus::kFinished : is_canceled() ? JobStatus::kCanceled : JobStatus::kFailed;
  if (outcome) record.result = std::move(*outcome);
  if (record.status == JobStatus::kFailed) {
    record.error = control::public_text(outcome.error(), id());
    // A public message is not logged, because it may quote the tenant's data.
    if (!control::is_public(outcome.error()))
      log::warn("a job failed", {{"request", id()}, {"project", to_string(tenant())}, {"error", outcome.error()}});
  }
  if (!outcome) remove_tree(dir_);
  const bool is_stored = write_record(dir_.parent_path(), record).has_value();
  const uint64_t bytes = bytes_in(dir_) + bytes_in(dir_.parent_path());
  std::vector<std::string> excess;
  {
    const MutexLock lock(job_table.mutex);
    JobEntry& entry = *job_table.find(tenant(), id());
    entry = {.created_at = record.created_at, .expires_at = record.expires_at, .stored_bytes = bytes};
    if (!is_stored) entry.record = std::move(record);
    excess = jobs_over_limit(job_table.projects[tenant()]);
    job_table.ended.notify_all();
  }
  MutexLock lock(mutex_);
  const std::vector<std::function<void()>> actions = std::exchange(after_end_, {});
  lock.unlock();
  for (const std::function<void()>& action : actions) action();
  for (const std::string& other : excess) {
    if (other != id()) delete_job(tenant(), other);
  }
  return outcome ? Status() : fail(outcome.error());
}

Status open_jobs(const state::Cluster& cluster) {
  const fs::path dir = cluster.dir() / "jobs";
  std::map<TenantId, ProjectJobs> projects;
  for (const fs::path& project_dir : entries_of(dir)) {
    const Result<TenantId> tenant = parse_tenant_id(project_dir.filename().string());
    for (const fs::path& each : tenant ? entries_of(project_dir) : std::vector<fs::path>()) {
      Result<JobRecord> record = read_record(*tenant, each);
      if (!record) {
        remove_tree(each);
        continue;
      }
      JobEntry& entry =
          projects[*tenant][record->id] = {.created_at = record->created_at, .expires_at = record->expires_at};
      if (record->status == JobStatus::kRunning) {
        remove_tree(each / "files");
        record->status = JobStatus::kFailed;
        record->error = "a restart of the server interrupted the job. Start it again.";
        record->ended_at = state::unix_millis();
        if (!write_record(each, *record)) entry.record = *record;
      }
      entry.stored_bytes = bytes_in(each) + bytes_in(each / "files");
    }
  }
  const MutexLock lock(job_table.mutex);
  job_table.dir = dir;
  job_table.projects = std::move(projects);
  return {};
}

Result<JobRecord> start_job(control::Engine& engine, JobRecord record, Job::Work work) {
  // A job that has just ended keeps its slot while it removes its computes. The next job waits for that.
  constexpr Timeout kSlotTimeout = std::chrono::seconds(1);
  const TenantId tenant = record.tenant;
  {
    MutexLock lock(job_table.mutex);
    if (::mkdir(job_table.dir.c_str(), 0700) != 0 && errno != EEXIST)
      return fail_errno("could not create the directory for jobs", errno);
    const auto has_slot = [&]() REQUIRES(job_table.mutex) {
      return job_table.threads.count(tenant) < kRunningJobsPerProject && job_table.threads.size() < kRunningJobsMax;
    };
    if (!job_table.ended.wait_for(lock, kSlotTimeout, has_slot)) {
      return fail(kTooManyRequests,
                  job_table.threads.count(tenant) < kRunningJobsPerProject
                      ? "the server is running too many diffs and other jobs"
                      : fmt::format("the project is running {} diffs and other jobs, which is the limit",
                                    kRunningJobsPerProject),
                  "Try again when one of them has ended.");
    }
    job_table.threads.insert(tenant);
  }
  const auto release_slot = [tenant] {
    const MutexLock lock(job_table.mutex);
    job_table.threads.erase(job_table.threads.find(tenant));
    job_table.ended.notify_all();
  };
  Result<std::unique_ptr<Job>> registered = register_job(engine, record, nullptr);
  if (!registered) {
    release_slot();
    return fail(registered.error());
  }
  const std::shared_ptr<Job> job = std::move(*registered);
  engine.queue().submit({"jobs", kRunningJobsMax, kRunningJobsPerProject}, to_string(tenant),
                        [job, release_slot, work = std::move(work)] {
                          (void)job->run(work);
                          release_slot();
                        });

  return record;
}

Result<JobRecord> find_job(const TenantId& tenant, const std::string& id, Timeout wait) {
  const auto not_found = [] {
    return fail(kObjectNotFound, "the job was not found", "Results are deleted after a day.");
  };
  {
    MutexLock lock(job_table.mutex);
    job_table.ended.wait_for(lock, wait, [&]() REQUIRES(job_table.mutex) {
      const JobEntry* entry = job_table.find(tenant, id);
      return entry == nullptr || entry->running == nullptr;
    });
    const JobEntry* entry = job_table.find(tenant, id);
    if (entry == nullptr) return not_found();
    if (entry->record) return *entry->record;
  }
  Result<JobRecord> record = read_record(tenant, job_dir(tenant, id).parent_path());
  if (!record && record.error().code == ErrorCode::kNotFound) return not_found();
  return record;
}

fs::path job_dir(const TenantId& tenant, const std::string& id) {
  const MutexLock lock(job_table.mutex);
  return job_table.dir / to_string(tenant) / id / "files";
}

void cancel_job(const TenantId& tenant, const std::string& id) {
  const MutexLock lock(job_table.mutex);
  if (const JobEntry* entry = job_table.find(tenant, id); entry && entry->running) entry->running->cancel();
}

void keep_job(const TenantId& tenant, const std::string& id) {
  Result<JobRecord> record = find_job(tenant, id);
  if (!record || record->status == JobStatus::kRunning) return;
  if (record->expires_at >= state::unix_millis() + kJobRetentionMs / 2) return;
  record->expires_at = state::unix_millis() + kJobRetentionMs;
  (void)write_record(job_dir(tenant, id).parent_path(), *record);
  const MutexLock lock(job_table.mutex);
  if (JobEntry* entry = job_table.find(tenant, id)) entry->expires_at = record->expires_at;
}

void delete_job(const TenantId& tenant, const std::string& id) {
  std::vector<std::string> derived;
  {
    const MutexLock lock(job_table.mutex);
    if (const JobEntry* entry = job_table.find(tenant, id); entry == nullptr || entry->running) return;
    job_table.projects[tenant].erase(id);
    for (const auto& [other, entry] : job_table.projects[tenant]) {
      if (other.starts_with(id + ".")) derived.push_back(other);
    }
  }
  for (const std::string& other : derived) {
    cancel_job(tenant, other);
    delete_job(tenant, other);
  }
  // The record goes first, so that a crash cannot leave a finished job without its files.
  const fs::path dir = job_dir(tenant, id).parent_path();
  remove_tree(dir / kRecordFileName);
  remove_tree(dir);
}

void remove_old_jobs(const state::Cluster& cluster, state::UnixMillis now) {
  std::vector<std::pair<TenantId, std::string>> old;
  {
    const MutexLock lock(job_table.mutex);
    std::erase_if(job_table.projects, [&](const auto& project) REQUIRES(job_table.mutex) {
      if (project.second.empty()) ::rmdir((job_table.dir / to_string(project.first)).c_str());
      return project.second.empty();
    });
    for (const auto& [id, jobs] : job_table.projects) {
      const state::TenantConfig* tenant = cluster.config.find_tenant(id);
      for (const auto& [job_id, entry] : jobs) {
        // A job that is newer than `now` may belong to a project that is newer than `cluster`.
        const bool is_orphan = entry.created_at < now && (tenant == nullptr || tenant->project.deleted);
        if (is_orphan || now >= entry.expires_at) old.emplace_back(id, job_id);
      }
    }
  }
  for (const auto& [tenant, id] : old) {
    cancel_job(tenant, id);
    delete_job(tenant, id);
  }
}

Result<json> run_catching(Job& job, const Job::Work& work) {
  try {
    return work(job);
  } catch (const Error& error) {
    return fail(error);
  } catch (const json::exception& error) {
    return fail(ErrorCode::kInternal, fmt::format("a job received JSON of an unexpected form (error {})", error.id));
  } catch (const std::exception& error) {
    return fail(ErrorCode::kInternal, error.what());
  }
}

}  // namespace helium::jobs
