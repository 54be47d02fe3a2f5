add_component(merges DEPS jobs)
target_compile_options(merges PRIVATE ${HELIUM_BARELY_OPTIMIZED})
