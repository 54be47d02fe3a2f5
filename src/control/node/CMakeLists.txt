add_component(node DEPS state http)
target_compile_options(node PRIVATE ${HELIUM_BARELY_OPTIMIZED})
