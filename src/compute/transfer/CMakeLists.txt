find_package(PkgConfig REQUIRED)
pkg_check_modules(LIBARCHIVE REQUIRED IMPORTED_TARGET libarchive)
pkg_check_modules(LIBPQ REQUIRED IMPORTED_TARGET libpq)
add_component(transfer UNOPTIMIZED DEPS base io auth pg wire http process sandbox redo vfs agent
              LIBS PkgConfig::LIBARCHIVE PkgConfig::LIBPQ fmt::fmt
              FUZZED backup_files.cc)
add_daemon(helium_transfer main.cc UNOPTIMIZED DEPS transfer)
