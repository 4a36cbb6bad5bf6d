# GCC 12 miscompiles coroutines. Programs that embed skiff compile its headers, so skiffConfig.cmake includes this too.
if(NOT (CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 19)
   AND NOT (CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 13))
  message(FATAL_ERROR
    "skiff needs Clang 19 or later, or GCC 13 or later, but ${CMAKE_CXX_COMPILER} is ${CMAKE_CXX_COMPILER_ID} "
    "${CMAKE_CXX_COMPILER_VERSION}. Install Clang (Debian and Ubuntu: apt install clang-19), and configure again with "
    "--fresh -DCMAKE_CXX_COMPILER=clang++-19.")
elseif(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  message(WARNING "Builds by GCC are hardly tested, and GCC 16 miscompiles ?: in an operand of co_await; prefer Clang.")
endif()
