add_component(webhooks UNOPTIMIZED PRECOMPILED control DEPS core)
