skiff_module(features/migrate COLD MODULES backup helm manifests LIBS skiff::sodium skiff::sqlite skiff::tls)
