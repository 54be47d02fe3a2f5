find_package(OpenSSL REQUIRED)
add_component(core UNOPTIMIZED PRECOMPILED control DEPS auth http object_store clients backup placement election node_endpoints LIBS OpenSSL::Crypto
              FUZZED operations/operation_store.cc)
