// A timeline at an LSN as a stock data directory: what a compute would start from there, with every block in it.
//
// The folder is new or empty. It has PG_VERSION.unfinished from the first moment, and that becomes PG_VERSION when all else is
// durable: no PostgreSQL starts on half of it. After an error it is as it was. Errors: for the user. Threads: one.

#pragma once

#include <filesystem>

#include "transfer/export_reader.h"

namespace helium::transfer {

// The name of the user that it belongs to: the folder's owner, or in the place of root the one that PostgreSQL runs as.
// The process works in that folder from then on.
Result<std::string> export_timeline(const ExportSource& source, const std::filesystem::path& folder,
                                    const std::atomic<bool>& interrupted);

}  // namespace helium::transfer
