#include "pageserver/ingest/project_templates.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include "common/base/log.h"

namespace helium::pageserver {
namespace {

// Returns a text that changes when the program is replaced.
Result<std::string> stamp_of_program(const std::filesystem::path& path) {
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0) return fail_errno("stat " + path.string(), errno);
  return fmt::format("{} {} {} {}", path.string(), status.st_ino, status.st_size, status.st_ctime);
}

}  // namespace

Status ProjectTemplate::import_into(layer::TimelineStore& store) const {
  HELIUM_ASSIGN(const auto import, store.writer().begin_import());
  HELIUM_TRY(import->start_from(*layers));
  return image.finish_with_new_identity(*import);
}

Result<std::shared_ptr<const ProjectTemplate>> ProjectTemplates::get(const InitdbSpec& spec) {
  CHECK(spec.has_project_database);
  HELIUM_ASSIGN(const std::string stamp, stamp_of_program(spec.bin_dir / "postgres"));
  const std::filesystem::path dir = data_dir_ / "templates";
  const MutexLock lock(mutex_);
  if (built_.empty()) HELIUM_TRY(options_.disk->remove_tree(dir));  // An earlier process may have left files there.
  Built& built = built_[{spec.pg_version, spec.data_checksums}];
  if (built.program_stamp == stamp) {
    const Status verified = built.project->layers->verify();
    if (verified) return built.project;
    log::warn("project template is damaged, building it again", {{"error", verified.error()}});
  }
  HELIUM_ASSIGN(ClusterImage image, cached_initdb(data_dir_ / "initdb_cache", spec));
  const auto fill = [&](layer::ImageImport& import) {
    ImageProgress unused_progress;
    return image.import_content(import, unused_progress);
  };
  HELIUM_ASSIGN(auto layers,
                layer::LayerTemplate::create(dir / hex(random_id_bytes()), options_, image.end_lsn(), fill));
  built = {stamp, std::make_shared<const ProjectTemplate>(ProjectTemplate{std::move(image), std::move(layers)})};
  return built.project;
}

}  // namespace helium::pageserver
