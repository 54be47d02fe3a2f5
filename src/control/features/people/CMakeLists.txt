add_component(people UNOPTIMIZED PRECOMPILED control DEPS core web_token object_store)
