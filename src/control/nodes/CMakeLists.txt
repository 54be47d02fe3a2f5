add_component(nodes UNOPTIMIZED DEPS core)
