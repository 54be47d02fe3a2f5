// Goal: jobs are limited, can be canceled, survive a restart as records, and expire. Method: jobs that only wait.
#include "control/features/jobs/job.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <thread>

#include "common/base/threads/thread_pool.h"
#include "common/state/error_codes.h"

namespace helium::jobs {
namespace {

class Jobs : public testing::Test {
 protected:
  Jobs() {
    ::setenv("HELIUM_REPO_DIR", ::mkdtemp(dir_.data()), 1);
    cluster_.emplace(state::Cluster::locate().value());
    cluster_->config.tenants.push_back({.id = tenant_});
    EXPECT_TRUE(open_jobs(*cluster_));
  }
  ~Jobs() override { std::filesystem::remove_all(dir_); }

  Result<JobRecord> start(Job::Work work, std::string id = "") {
    return start_job(engine_, {.tenant = tenant_, .kind = "test", .id = std::move(id)}, std::move(work));
  }
  JobRecord ended(const std::string& id) { return find_job(tenant_, id, std::chrono::minutes(1)).value(); }
  static Result<json> write_file(Job& job) {
    std::ofstream(job.dir() / "file") << "data";
    return json{{"a", 1}};
  }
  static Result<json> run_until_canceled(Job& job) {
    while (!job.is_canceled()) std::this_thread::sleep_for(Timeout(1));
    return fail(ErrorCode::kClosed, "an error that the cancellation caused");
  }

  std::string dir_ = std::filesystem::temp_directory_path() / "helium-jobs-XXXXXX";
  std::optional<state::Cluster> cluster_;
  const TenantId tenant_ = random_id<TenantId>();
  control::WorkQueue queue_{{[this](control::WorkQueue::Task task) { threads_.submit(std::move(task)); }}};
  control::Engine engine_{queue_};
  ThreadPool threads_{64};
};

TEST_F(Jobs, AProjectRunsOnlyAFewAtATime) {
  std::vector<std::string> ids;
  for (size_t i = 0; i < kRunningJobsPerProject; ++i) ids.push_back(start(run_until_canceled).value().id);
  EXPECT_EQ(start(write_file).error().code, kTooManyRequests);
  const TenantId other = random_id<TenantId>();
  const std::string others_job = start_job(engine_, {.tenant = other, .kind = "test"}, write_file).value().id;
  EXPECT_EQ(find_job(other, others_job, std::chrono::minutes(1)).value().status, JobStatus::kFinished);
  EXPECT_FALSE(find_job(tenant_, others_job));
  for (const std::string& id : ids) cancel_job(tenant_, id);
  for (const std::string& id : ids) EXPECT_EQ(ended(id).status, JobStatus::kCanceled);
}

TEST_F(Jobs, AChildIsCanceledWithItsParent) {
  const auto parent = [&](Job& job) -> Result<json> {
    HELIUM_TRY(job.run_child({.tenant = tenant_, .kind = "test", .id = "child"}, run_until_canceled));
    return json();
  };
  const std::string id = start(parent).value().id;
  cancel_job(tenant_, id);
  EXPECT_EQ(ended(id).status, JobStatus::kCanceled);
  EXPECT_EQ(ended("child").status, JobStatus::kCanceled);
}

TEST_F(Jobs, ARestartKeepsResultsAndFailsTheJobsThatWereRunning) {
  const std::string finished = ended(start(write_file).value().id).id, running = start(run_until_canceled).value().id;
  const std::filesystem::path record = job_dir(tenant_, running).parent_path() / "job.json", copy = dir_ + "/copy";
  std::filesystem::copy_file(record, copy);
  cancel_job(tenant_, running);
  ended(running);
  std::filesystem::rename(copy, record);
  ASSERT_TRUE(open_jobs(*cluster_));
  EXPECT_EQ(ended(finished).result, json({{"a", 1}}));
  EXPECT_EQ(ended(running).status, JobStatus::kFailed);
}

TEST_F(Jobs, ResultsAreDeletedAfterADayAndWithTheirProject) {
  const JobRecord first = ended(start(write_file).value().id);
  ended(start(write_file, first.id + ".sql").value().id);
  remove_old_jobs(*cluster_, first.expires_at - 1);
  EXPECT_TRUE(std::filesystem::exists(job_dir(tenant_, first.id) / "file"));
  remove_old_jobs(*cluster_, first.expires_at);
  EXPECT_FALSE(std::filesystem::exists(job_dir(tenant_, first.id).parent_path()));
  EXPECT_FALSE(find_job(tenant_, first.id + ".sql"));

  const JobRecord second = ended(start(write_file).value().id);
  cluster_->config.tenants.back().project.deleted = {.at = 1};
  remove_old_jobs(*cluster_, second.created_at + 1);
  EXPECT_FALSE(find_job(tenant_, second.id));
}

TEST_F(Jobs, TheOldestResultsAreDeletedWhenTheyTakeTooMuchSpace) {
  const auto write_large = [](Job& job) -> Result<json> {
    std::this_thread::sleep_for(Timeout(2));  // The next job is then newer than this one.
    HELIUM_TRY(write_file(job));
    std::filesystem::resize_file(job.dir() / "file", kStoredBytesPerProject / 2);  // The file is sparse.
    return json();
  };
  const std::string first = ended(start(write_large).value().id).id, second = ended(start(write_large).value().id).id;
  while (std::filesystem::exists(job_dir(tenant_, first).parent_path())) std::this_thread::sleep_for(Timeout(1));
  EXPECT_FALSE(find_job(tenant_, first));
  EXPECT_TRUE(find_job(tenant_, second));
}

}  // namespace
}  // namespace helium::jobs
