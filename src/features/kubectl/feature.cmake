skiff_module(kubectl FEATURE COLD MODULES cli feature LIBS skiff::archive)
