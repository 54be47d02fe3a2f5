add_component(copies UNOPTIMIZED PRECOMPILED control DEPS core)
