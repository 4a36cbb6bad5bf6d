# The shim program must not link the static initializers of the other folders.
list(APPEND separate shim)
target_compile_definitions(skiff_runtime PRIVATE SKIFF_VERSION="${PROJECT_VERSION}")
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  include(${CMAKE_SOURCE_DIR}/cmake/isal.cmake)
endif()
