add_component(process DEPS base io LIBS nlohmann_json::nlohmann_json)
target_compile_options(process PRIVATE ${HELIUM_BARELY_OPTIMIZED})
