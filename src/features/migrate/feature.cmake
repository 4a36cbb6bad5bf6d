skiff_module(migrate FEATURE COLD MODULES backup helm manifests LIBS skiff::sodium skiff::sqlite skiff::tls)
