add_component(verification UNOPTIMIZED PRECOMPILED control DEPS restore)
