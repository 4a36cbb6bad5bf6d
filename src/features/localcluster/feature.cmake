skiff_module(features/localcluster COLD MODULES backup commands LIBS skiff::archive skiff::fuse)
if(SKIFF_SANITIZER)
  # The nodes need the program that the module agent names.
  target_compile_definitions(skiff_localcluster PRIVATE SKIFF_DEMO_EXECUTABLE="${CMAKE_SOURCE_DIR}/build/skiff")
endif()
