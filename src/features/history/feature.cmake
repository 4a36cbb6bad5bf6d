skiff_module(features/history COLD MODULES apiserver kubectl membership)
