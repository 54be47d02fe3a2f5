// RouteLog numbers the changes of the files in the directory of routes, so that a node can ask for those that it lacks.
// It learns of them through inotify, because commands write routes too. It keeps only the latest change of each route.
// The class is not thread safe.

#pragma once

#include <filesystem>
#include <map>
#include <string>

#include "common/io/fd.h"
#include "node/daemons/relay_messages.h"

namespace helium::nodes {

class RouteLog {
 public:
  static Result<RouteLog> open(std::filesystem::path dir);

  // The descriptor is readable while update() has work to do.
  int descriptor() const { return events_.get(); }
  // Records all changes that were made before the call.
  Status update();
  // The name changes whenever the log starts again from a list of the directory. Positions keep rising.
  const std::string& name() const { return name_; }
  uint64_t head() const { return head_; }
  // Returns the next routes for a node. The errors are those of reading a file.
  Result<node::RoutesResponse> changes_after(const node::RoutesRequest& applied) const;

 private:
  void record(const std::filesystem::path& file);
  Status list_directory();

  std::filesystem::path dir_;
  Fd events_;
  std::string name_;
  uint64_t head_ = 0;
  size_t listed_ = 0;
  bool needs_list_ = true;
  std::map<uint64_t, std::string> ids_;  // By position.
  std::map<std::string, uint64_t> positions_;
};

}  // namespace helium::nodes
