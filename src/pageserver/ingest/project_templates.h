// ProjectTemplates keeps the layers that new projects start with, for each build of PostgreSQL and checksum setting.
// docs/decisions/0066-project-templates.md explains the design.
//
// A template is built on its first use in a process, from the cached result of initdb. Its files are in
// <data_dir>/templates/, and nothing depends on them after the process has ended.
// Errors: those of cached_initdb() and of the disk. Thread safe. A call waits while any template is being built.

#pragma once

#include <map>

#include "common/base/threads/mutex.h"
#include "pageserver/ingest/initdb_run.h"
#include "pageserver/layer/layer_template.h"

namespace helium::pageserver {

struct ProjectTemplate {
  ClusterImage image;
  std::shared_ptr<const layer::LayerTemplate> layers;

  // Has the effect of ClusterImage::import_into(), but writes only the control file.
  Status import_into(layer::TimelineStore& store) const;
};

class ProjectTemplates {
 public:
  ProjectTemplates(std::filesystem::path data_dir, layer::StoreOptions options)
      : data_dir_(std::move(data_dir)), options_(std::move(options)) {}

  // Returns the template. Builds it again if its files are damaged, or if PostgreSQL's program was replaced.
  Result<std::shared_ptr<const ProjectTemplate>> get(const InitdbSpec& spec);

 private:
  struct Built {
    std::string program_stamp;
    std::shared_ptr<const ProjectTemplate> project;
  };

  const std::filesystem::path data_dir_;
  const layer::StoreOptions options_;
  Mutex mutex_;
  std::map<std::pair<int, bool>, Built> built_ GUARDED_BY(mutex_);  // The key is the version and the checksum setting.
};

}  // namespace helium::pageserver
