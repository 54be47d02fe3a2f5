find_package(OpenSSL REQUIRED)
add_component(findings UNOPTIMIZED PRECOMPILED control DEPS controller LIBS OpenSSL::Crypto)
