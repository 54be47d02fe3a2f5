find_package(OpenSSL REQUIRED)
add_component(core DEPS auth http object_store clients backup placement limits sandbox LIBS OpenSSL::Crypto
              FUZZED operations/operation_store.cc computes/compute_messages.cc)
target_compile_options(core PRIVATE ${HELIUM_BARELY_OPTIMIZED})
