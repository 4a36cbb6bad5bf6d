target_compile_definitions(skiff_daemon PRIVATE SKIFF_VERSION="${PROJECT_VERSION}")
