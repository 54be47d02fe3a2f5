add_component(diff_row_read UNOPTIMIZED DEPS base diff_base)
