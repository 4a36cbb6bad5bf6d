skiff_module(history FEATURE COLD MODULES apiserver kubectl)
