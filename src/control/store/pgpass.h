// Edits the user's password file, which psql and most drivers read. Helium manages only the lines for cloud_admin at an
// endpoint's exact address and port, and keeps all other lines. A wildcard would give the password to any server on the
// machine, and "localhost" would give it to a server on ::1. Source: PostgreSQL's documentation, "The Password File".
// The first matching line is used.

#pragma once

#include <filesystem>
#include <functional>
#include <string>

#include "common/io/net.h"

namespace helium::state {

// Returns $PGPASSFILE, or else ~/.pgpass.
std::filesystem::path pgpass_file();

// These two functions return the file's text with the endpoint's line added or removed. They do no I/O.
std::string with_admin_password(const std::string& pgpass, const HostPort& endpoint, std::string_view password);
std::string without_admin_password(const std::string& pgpass, const HostPort& endpoint, std::string_view password);

// Rewrites the password file with `change`. Several clusters may call this concurrently. The process's umask must be
// 077.
Status change_pgpass(const std::function<std::string(const std::string&)>& change);

}  // namespace helium::state
