add_component(node_agent UNOPTIMIZED PRECOMPILED control DEPS core node http)
target_compile_definitions(node_agent PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
add_daemon(helium_node main.cc UNOPTIMIZED DEPS node_agent relay)
