find_package(OpenSSL REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
add_component(backup UNOPTIMIZED DEPS store LIBS OpenSSL::Crypto PkgConfig::ZSTD FUZZED cluster_key.cc state_object.cc)
