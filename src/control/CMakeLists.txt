add_component(control DEPS storage_client)
target_compile_options(control PRIVATE ${HELIUM_BARELY_OPTIMIZED})
