skiff_module(diagnostics FEATURE COLD MODULES agent localcluster LIBS skiff::archive)
