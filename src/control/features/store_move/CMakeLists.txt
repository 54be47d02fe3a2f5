add_component(store_move UNOPTIMIZED PRECOMPILED control DEPS core backup nodes encryption verification)
