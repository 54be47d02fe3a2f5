find_package(OpenSSL REQUIRED)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
add_component(auth DEPS base io LIBS fmt::fmt PkgConfig::CRYPTO OpenSSL::SSL)
