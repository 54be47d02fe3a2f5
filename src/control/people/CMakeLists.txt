add_component(people DEPS core web_token object_store)
target_compile_options(people PRIVATE ${HELIUM_BARELY_OPTIMIZED})
