add_component(admin UNOPTIMIZED PRECOMPILED control DEPS core controller people restore verification)
