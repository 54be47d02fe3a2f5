find_package(PkgConfig REQUIRED)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
add_component(pg ALWAYS_OPTIMIZED DEPS base LIBS PkgConfig::LZ4 PkgConfig::ZSTD)
