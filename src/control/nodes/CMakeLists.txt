add_component(nodes DEPS core)
target_compile_options(nodes PRIVATE ${HELIUM_BARELY_OPTIMIZED})
