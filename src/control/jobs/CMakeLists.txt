add_component(jobs DEPS core)
target_compile_options(jobs PRIVATE ${HELIUM_BARELY_OPTIMIZED})
