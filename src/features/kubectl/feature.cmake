skiff_module(features/kubectl COLD MODULES cmdutil feature wellknown LIBS skiff::archive)
