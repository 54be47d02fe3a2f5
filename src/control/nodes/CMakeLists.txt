add_component(nodes DEPS core)
target_compile_options(nodes PRIVATE ${HELIUM_BARELY_OPTIMIZED})
target_compile_definitions(nodes PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
