# Precompiled headers and ccache. Objects do not depend on the checkout's path, so builds are reproducible and all checkouts
# share one cache. See docs/decisions/0023-layout-and-build-time.md.
add_compile_options(-fmacro-prefix-map=${CMAKE_SOURCE_DIR}/= -fdebug-prefix-map=${CMAKE_SOURCE_DIR}=.)

if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  # CMake's default options name a generated header by an absolute path that ccache 4.7 does not rewrite.
  set(CMAKE_CXX_COMPILE_OPTIONS_CREATE_PCH -Xclang -fno-pch-timestamp -Xclang -emit-pch -x c++-header)
  set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -Xclang -include-pch -Xclang <PCH_FILE>)
  # Coverage data holds absolute paths, so it cannot be shared.
  if(CMAKE_CXX_COMPILER_LAUNCHER STREQUAL "ccache" AND NOT CMAKE_CXX_FLAGS_DEBUG MATCHES "coverage")
    # The depend mode saves a run of the preprocessor.
    set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1 CCACHE_PCH_EXTSUM=1
        CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime ccache)
    set(CMAKE_C_COMPILER_LAUNCHER ${CMAKE_CXX_COMPILER_LAUNCHER})
    set(SKIFF_PCH_LAUNCHER python3 ${CMAKE_SOURCE_DIR}/cmake/pch_checksum.py ${CMAKE_SOURCE_DIR})
  endif()
endif()

# skiff_add_pchs(NAME [HEADER...]): adds two precompiled headers with the flags of the current directory: NAME_base, and
# NAME_client with the API client and the generated views. Both also contain the HEADERs.
function(skiff_add_pchs name)
  set(headers lib/base/pch.hpp ${ARGN})
  foreach(target ${name}_base ${name}_client)
    add_library(${target} OBJECT ${CMAKE_SOURCE_DIR}/cmake/pch.cpp)
    set_target_properties(${target} PROPERTIES CXX_COMPILER_LAUNCHER "${SKIFF_PCH_LAUNCHER}")
    target_include_directories(${target} PRIVATE ${CMAKE_SOURCE_DIR}/include)
    target_link_libraries(${target} PRIVATE skiff::asio)
    target_compile_options(${target} PRIVATE "SHELL:-iquote \"${CMAKE_SOURCE_DIR}/src\"")
    foreach(header IN LISTS headers)
      target_precompile_headers(${target} PRIVATE "\"${header}\"")
      target_compile_options(${target} PRIVATE "$<$<CXX_COMPILER_ID:Clang>:SHELL:-include ${header}>")
    endforeach()
    list(APPEND headers api/client/pch.hpp)
  endforeach()
  target_link_libraries(${name}_client PRIVATE skiff_api)
  set(SKIFF_PCH ${name} PARENT_SCOPE)
endfunction()

# Selects one of the precompiled headers that SKIFF_PCH names, by the libraries that TARGET links.
set(SKIFF_MODULES_WITHOUT_CLIENT base linux http grpc pki api wellknown store raft etcd runtime)
function(skiff_use_pch target)
  get_target_property(libraries ${target} LINK_LIBRARIES)
  list(JOIN SKIFF_MODULES_WITHOUT_CLIENT "|" lower)
  list(FILTER libraries INCLUDE REGEX "^skiff_[a-z0-9]+$")
  list(FILTER libraries EXCLUDE REGEX "^skiff_(${lower})$")
  if(libraries)
    target_precompile_headers(${target} REUSE_FROM ${SKIFF_PCH}_client)
  else()
    target_precompile_headers(${target} REUSE_FROM ${SKIFF_PCH}_base)
  endif()
endfunction()
