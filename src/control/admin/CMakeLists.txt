add_component(admin UNOPTIMIZED PRECOMPILED control DEPS core controller findings people restore verification)
