add_component(nodes UNOPTIMIZED PRECOMPILED control DEPS core)
