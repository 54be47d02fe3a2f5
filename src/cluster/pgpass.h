// The user's password file, which psql and most drivers read. Ours are the lines of cloud_admin at an endpoint's port: with a
// wildcard any server on the machine would be given the password, and with "localhost" one on ::1. All other lines stay.
// Source: PostgreSQL's documentation, "The Password File": the first line that fits counts.

#pragma once

#include <filesystem>
#include <functional>
#include <string>

#include "io/net.h"

namespace helium::cluster {

// $PGPASSFILE, else ~/.pgpass.
std::filesystem::path pgpass_file();

// Pure.
std::string with_admin_password(const std::string& pgpass, const HostPort& endpoint, std::string_view password);
std::string without_admin_password(const std::string& pgpass, const HostPort& endpoint, std::string_view password);

// Several clusters may do so at once. The process's umask is 077.
Status change_pgpass(const std::function<std::string(const std::string&)>& change);

}  // namespace helium::cluster
