add_component(clients DEPS state node backup http object_store pg wire walclient FUZZED safekeeper_listing.cc)
target_compile_options(clients PRIVATE ${HELIUM_BARELY_OPTIMIZED})
