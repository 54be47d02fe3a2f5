add_component(people UNOPTIMIZED DEPS core web_token object_store)
