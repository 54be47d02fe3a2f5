add_component(storage_client DEPS cluster pg wire walclient)
target_compile_options(storage_client PRIVATE ${HELIUM_BARELY_OPTIMIZED})
