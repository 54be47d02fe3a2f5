find_package(OpenSSL REQUIRED)
add_component(core UNOPTIMIZED PRECOMPILED control DEPS auth http object_store clients backup placement limits sandbox LIBS OpenSSL::Crypto
              FUZZED operations/operation_store.cc computes/compute_messages.cc)
