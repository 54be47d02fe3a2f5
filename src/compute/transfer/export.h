// Exports a timeline at an LSN as a stock data directory. It is the directory that a compute would start from at that
// LSN, with all blocks filled in.
//
// The target directory must be new or empty. The export first creates PG_VERSION.unfinished and renames it to
// PG_VERSION once everything else is durable, so PostgreSQL cannot start on a partial export. After an error the
// directory is restored to its previous state. Error messages are meant for the user. Not thread safe.

#pragma once

#include <filesystem>

#include "compute/transfer/export_reader.h"

namespace helium::transfer {

// Writes the export and returns the name of the user that owns it, which is the directory's owner. If root owns the
// directory, its ownership passes to the user that runs PostgreSQL. Changes the process's working directory to `dir`.
Result<std::string> export_timeline(const ExportSource& source, const std::filesystem::path& dir,
                                    const std::atomic<bool>& interrupted);

}  // namespace helium::transfer
