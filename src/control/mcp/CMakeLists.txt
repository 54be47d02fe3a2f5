add_component(mcp DEPS auth wire walclient)
target_compile_options(mcp PRIVATE ${HELIUM_BARELY_OPTIMIZED})
target_compile_definitions(mcp PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
