#include "common/base/testing/source_dir.h"

namespace helium {

std::string source_path(std::string_view relative) { return std::string(HELIUM_SOURCE_DIR "/").append(relative); }
std::string build_path(std::string_view relative) { return std::string(HELIUM_BUILD_DIR "/").append(relative); }

}  // namespace helium
