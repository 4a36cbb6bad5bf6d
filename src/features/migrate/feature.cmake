skiff_module(migrate FEATURE COLD MODULES backup LIBS skiff::sodium skiff::sqlite skiff::tls)
