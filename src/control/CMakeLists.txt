find_package(OpenSSL REQUIRED)
add_component(control DEPS auth net storage_client LIBS OpenSSL::Crypto FUZZED operation_store.cc)
target_compile_options(control PRIVATE ${HELIUM_BARELY_OPTIMIZED})
