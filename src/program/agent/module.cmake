if(SKIFF_SANITIZER)
  # Sanitizers need dynamic linking, and the skiff/demo image contains no libraries, so it runs the release binary.
  target_compile_definitions(skiff_agent PRIVATE SKIFF_DEMO_EXECUTABLE="${CMAKE_SOURCE_DIR}/build/skiff")
endif()
