// Installs and removes conda-forge's builds of PostgreSQL, by running micromamba.
//
// The layout of pg_download_dir() is:
//
//   lock        locked with flock(2) during an installation or a removal
//   conda-NN/   the conda environment, which cannot be moved because its programs contain its path
//   vNN         a symbolic link to conda-NN
//   cache/      micromamba's downloads, which are deleted after an installation
//
// Only vNN is on the search path. The link is created last and removed first, so an interrupted command never leaves a
// partial build where it can be found. The functions block and print their progress.

#pragma once

#include <filesystem>
#include <functional>

#include "common/base/result.h"

namespace helium::cli {

// Returns the path of vNN, whether or not it exists.
std::filesystem::path downloaded_postgres_dir(int pg_version);

// Installs the newest release of the major version, with pgvector and PostGIS if conda-forge has them for that release.
// Does nothing if the version has been downloaded before. Returns kNotFound if micromamba or the version is missing.
Status download_postgres(int pg_version);

// Removes the build if `check_unused` succeeds, which is called with the lock held. Also removes the remains of an
// interrupted installation. Returns kNotFound if there is nothing to remove.
Status remove_downloaded_postgres(int pg_version, const std::function<Status()>& check_unused);

}  // namespace helium::cli
