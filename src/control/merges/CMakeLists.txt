add_component(merges UNOPTIMIZED DEPS jobs)
