add_component(node_agent DEPS core node http)
target_compile_options(node_agent PRIVATE ${HELIUM_BARELY_OPTIMIZED})
target_compile_definitions(node_agent PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
add_daemon(helium_node main.cc DEPS node_agent relay)
