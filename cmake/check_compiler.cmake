# Programs that embed skiff compile its headers, so skiffConfig.cmake includes this too.
if(NOT (CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 22)
   AND NOT (CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 16))
  message(FATAL_ERROR
    "skiff needs Clang 22 or later, or GCC 16 or later, but ${CMAKE_CXX_COMPILER} is ${CMAKE_CXX_COMPILER_ID} "
    "${CMAKE_CXX_COMPILER_VERSION}. Install Clang (Debian: apt install clang-22), and configure again with "
    "--fresh -DCMAKE_CXX_COMPILER=clang++-22.")
elseif(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  message(WARNING "Builds by GCC are hardly tested, and GCC 16 miscompiles ?: in an operand of co_await; prefer Clang.")
endif()
