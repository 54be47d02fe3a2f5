add_component(jobs UNOPTIMIZED DEPS core)
