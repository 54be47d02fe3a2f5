// Directory: what the proxy finds in the cluster's folder: routes, the sockets of endpoints, their copies of roles.
//
// Nothing is cached, so nothing is stale. It holds two folders open and needs no right to those above them. What lies in an
// endpoint's folder is a tenant's: no link is followed there, and no file waited for. Threads: any.

#pragma once

#include <filesystem>
#include <optional>

#include "io/fd.h"
#include "wire/proxy_link.h"
#include "wire/route.h"

namespace helium::proxy {

class Directory {
 public:
  static Result<Directory> open(const std::filesystem::path& cluster);

  Result<wire::Route> route(const std::string& id) const;  // kNotFound: there is none
  Result<Fd> socket_folder(const std::string& endpoint_folder) const;
  std::optional<wire::LinkRole> kept_role(const wire::Route& route, const std::string& hex_name) const;
  Result<Fd> connect_to_control() const;

 private:
  Fd routes_, endpoints_;
};

}  // namespace helium::proxy
