cmake_minimum_required(VERSION 3.25)

# Unless the user chose a compiler, prefer the one that builds releases. Otherwise CMake takes the system's default.
if(NOT CMAKE_CXX_COMPILER AND NOT DEFINED ENV{CXX} AND NOT CMAKE_TOOLCHAIN_FILE)
  find_program(clang clang++-19 NO_CACHE)
  if(clang)
    set(ENV{CXX} ${clang})
  endif()
endif()
project(skiff VERSION 0.1.0 LANGUAGES C CXX)
include(cmake/check_compiler.cmake)

option(SKIFF_STATIC "Link one fully static, stripped executable" OFF)
set(SKIFF_UNITY module CACHE STRING "What is compiled as one translation unit: module, folder or OFF")
option(SKIFF_WERROR "Treat compiler warnings as errors" OFF)
option(SKIFF_TESTS "Build tests and benchmarks" ON)

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "Release or Debug" FORCE)
endif()

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)

include(cmake/dependencies.cmake)
include(cmake/sanitizers.cmake)
include(cmake/caching.cmake)
include(cmake/modules.cmake)

# Each module and the modules it may depend on, lowest first (docs/ARCHITECTURE.md).
skiff_module(base        LIBS skiff::asio skiff::context skiff::fmt)
skiff_module(linux       COLD MODULES base LIBS skiff::seccomp)
skiff_module(http        MODULES base LIBS skiff::tls skiff::zlib skiff::http2)
skiff_module(grpc        COLD MODULES base LIBS skiff::http2)
skiff_module(pki         COLD MODULES base LIBS skiff::tls skiff::crypt)
skiff_module(api         MODULES base LIBS skiff::rapidjson skiff::yaml skiff::re2)
skiff_module(wellknown   COLD MODULES api)
skiff_module(store       MODULES base LIBS skiff::sqlite skiff::xxhash)
skiff_module(s3          COLD MODULES http pki)
skiff_module(raft        MODULES store http pki LIBS skiff::raft)
skiff_module(etcd        MODULES store api http)
skiff_module(client      MODULES api http)
skiff_module(feature     COLD MODULES client)
skiff_module(registry    MODULES store client wellknown)
skiff_module(apiserver   MODULES registry http pki)
skiff_module(scheduler   MODULES client wellknown)
skiff_module(controllers COLD MODULES client linux pki wellknown)
skiff_module(runtime     COLD MODULES api linux http grpc LIBS skiff::archive skiff::tls skiff::re2 skiff::xxhash)
skiff_module(network     COLD MODULES client linux wellknown)
skiff_module(kubelet     COLD MODULES client runtime network http grpc pki wellknown)
skiff_module(proxy       COLD MODULES client linux wellknown)
skiff_module(dns         MODULES client linux wellknown)
skiff_module(cli         COLD MODULES client linux pki)
skiff_module(process     COLD MODULES apiserver scheduler cli feature)
skiff_module(membership  COLD MODULES process raft etcd)
skiff_module(agent       COLD MODULES membership controllers kubelet proxy dns)
skiff_module(server      COLD MODULES agent)
skiff_module(commands    COLD MODULES server)
skiff_add_features()

if(SKIFF_SANITIZER STREQUAL "address")
  skiff_fuzzer_coverage(BLOCKS linux pki api s3 registry apiserver scheduler ingress controllers runtime network kubelet kubectl
                               history backup
                               cli process membership server
                        COMPARISONS http store raft etcd dns)
endif()

add_executable(skiff src/cmd/main.cpp)
# The linker keeps the first instantiation of a template, so the -O2 modules are linked first.
get_property(hot_libraries GLOBAL PROPERTY SKIFF_HOT_LIBRARIES)
target_link_libraries(skiff PRIVATE ${hot_libraries} skiff_commands ${SKIFF_FEATURE_LIBRARIES})
skiff_use_pch(skiff)
if(SKIFF_STATIC)
  include(cmake/shim.cmake)
  target_sources(skiff PRIVATE cmake/no_host_libraries.c)
  set_source_files_properties(cmake/no_host_libraries.c PROPERTIES SKIP_PRECOMPILE_HEADERS ON)
  target_link_options(skiff PRIVATE -Wl,--wrap=dlopen,--wrap=__libc_dlopen_mode)
  # skiff.debug keeps the symbols, for decoding crash reports.
  add_custom_command(TARGET skiff POST_BUILD
    COMMAND ${CMAKE_OBJCOPY} --only-keep-debug $<TARGET_FILE:skiff> $<TARGET_FILE:skiff>.debug
    COMMAND ${CMAKE_STRIP} $<TARGET_FILE:skiff>)
endif()

install(TARGETS skiff COMPONENT program)
include(cmake/sdk.cmake)

if(SKIFF_TESTS)
  enable_testing()
  add_subdirectory(tests)
endif()
