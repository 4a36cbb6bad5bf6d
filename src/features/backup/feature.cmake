skiff_module(backup FEATURE COLD MODULES s3 server LIBS skiff::archive)
