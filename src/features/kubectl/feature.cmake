skiff_module(kubectl FEATURE COLD MODULES cli feature wellknown LIBS skiff::archive)
