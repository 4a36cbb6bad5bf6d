# Third-party libraries, all from Debian packages. third_party/README.md gives the purpose of each.
find_package(Threads REQUIRED)

set(static_link -static-pie)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
  # Errata of the Cortex-A53 (Raspberry Pi 3). GNU ld and LLD implement the option; mold accepts and ignores it.
  add_compile_options(-mfix-cortex-a53-835769)
  add_link_options(-Wl,--fix-cortex-a53-843419)
elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "^arm")
  set(static_link -static)  # glibc has no start-up code for a static PIE on this architecture
  # Debian's baseline, which has no NEON, and its ABI since Debian 13. Clang expands the operations of __int128 inline;
  # the headers of libraries that were built without that type must not detect it.
  add_compile_options(-mthumb -mfpu=vfpv3-d16 -funwind-tables -fforce-enable-int128 -U__SIZEOF_INT128__)
  add_compile_definitions(_FILE_OFFSET_BITS=64 _TIME_BITS=64)
else()
  find_program(SKIFF_MOLD mold)
  if(SKIFF_MOLD)
    add_link_options(-fuse-ld=mold)
    # mold writes into an existing output. Version 2.37 skips unused relocation entries, so those of the old program would remain.
    list(PREPEND CMAKE_CXX_LINK_EXECUTABLE "<CMAKE_COMMAND> -E rm -f <TARGET>")
  endif()
endif()
if(SKIFF_STATIC)
  set(CMAKE_FIND_LIBRARY_SUFFIXES .a)
  add_link_options(${static_link})
endif()
# Only the presets set this: a new warning of another compiler must not stop a user's build.
if(SKIFF_WERROR)
  add_compile_options(-Werror)
endif()

# Exploit mitigations (docs/reference/security.md). e2e.hardening checks them in the binary.
add_compile_options(-fPIE -fstack-protector-strong -ftrivial-auto-var-init=zero)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
  add_compile_options(-fstack-clash-protection -mbranch-protection=standard)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  add_compile_options(-fstack-clash-protection -fcf-protection=full)
endif()
add_compile_definitions(_GLIBCXX_ASSERTIONS)
if(NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
  add_compile_options(-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3)  # some distributions predefine another level
endif()
# For code that is compiled with -O0, where glibc warns of the macro. CMake would drop the same spelling as a duplicate.
set(SKIFF_NO_FORTIFY "SHELL:-U _FORTIFY_SOURCE")
add_link_options(-Wl,-z,relro,-z,now,-z,noexecstack -Wl,--build-id=sha1)

add_compile_options(-Wall -Wextra -Wno-missing-field-initializers)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # False reports about Asio's coroutine frames, about references from a temporary view into the object that it views, and
  # about the source files that a unity build includes.
  set(options -Wno-maybe-uninitialized -Wno-mismatched-new-delete -Wno-dangling-reference -Wno-subobject-linkage)
else()
  set(options -Werror=dangling -Werror=return-stack-address -Wthread-safety)
endif()
add_compile_options("$<$<COMPILE_LANGUAGE:CXX>:${options}>")
if(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|^arm")
  # Match amd64, where most tests run: signed `char` and no fused multiply-add.
  add_compile_options(-fsigned-char -ffp-contract=off)
endif()
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  add_compile_options(-ffunction-sections -fdata-sections)
  add_link_options(-Wl,--gc-sections)
endif()

# Header-only libraries. They apply to all targets, because those share the precompiled headers.
foreach(header boost/asio.hpp fmt/format.h rapidjson/reader.h protozero/pbf_reader.hpp toml++/toml.h)
  cmake_path(GET header PARENT_PATH library)
  find_path(SKIFF_INCLUDE_${library} ${header} REQUIRED)
  include_directories(SYSTEM ${SKIFF_INCLUDE_${library}})
endforeach()

function(skiff_dependency name)
  cmake_parse_arguments(ARG "" "" "LIBS;DEFINITIONS" ${ARGN})
  add_library(skiff_dep_${name} INTERFACE)
  add_library(skiff::${name} ALIAS skiff_dep_${name})
  target_compile_definitions(skiff_dep_${name} INTERFACE ${ARG_DEFINITIONS})
  set_property(GLOBAL APPEND PROPERTY SKIFF_DEFINITIONS ${ARG_DEFINITIONS})
  foreach(lib IN LISTS ARG_LIBS)
    if(lib MATCHES "::")
      target_link_libraries(skiff_dep_${name} INTERFACE ${lib})
    else()
      find_library(SKIFF_LIB_${lib} NAMES ${lib} REQUIRED)
      target_link_libraries(skiff_dep_${name} INTERFACE ${SKIFF_LIB_${lib}})
      set_property(GLOBAL APPEND PROPERTY SKIFF_OUTSIDE_LIBS ${lib})
    endif()
  endforeach()
endfunction()

skiff_dependency(asio LIBS Threads::Threads
  DEFINITIONS BOOST_ASIO_SEPARATE_COMPILATION BOOST_BEAST_SEPARATE_COMPILATION BOOST_ASIO_NO_DEPRECATED
              BOOST_ALL_NO_LIB)
skiff_dependency(context LIBS boost_context)
skiff_dependency(fmt)
if(SKIFF_STATIC)
  skiff_dependency(tls LIBS ssl crypto zstd z)  # OpenSSL 3.2 and later can compress certificates
else()
  skiff_dependency(tls LIBS ssl crypto)
endif()
skiff_dependency(crypt LIBS crypt)
skiff_dependency(sodium LIBS sodium)
skiff_dependency(http2 LIBS nghttp2)
skiff_dependency(zlib LIBS z)
skiff_dependency(deflate LIBS deflate)
skiff_dependency(seccomp LIBS seccomp)
skiff_dependency(fuse LIBS fuse3)
skiff_dependency(rapidjson DEFINITIONS RAPIDJSON_HAS_STDSTRING=1)
skiff_dependency(yaml LIBS yaml)
skiff_dependency(expat LIBS expat)
skiff_dependency(re2 LIBS re2)
if(SKIFF_STATIC)
  # Since 2023, RE2 depends on Abseil, whose CMake package lists only the shared libraries.
  get_filename_component(library_dir ${SKIFF_LIB_re2} DIRECTORY)
  file(GLOB abseil ${library_dir}/libabsl_*.a)
  if(abseil)
    list(JOIN abseil "," abseil)
    target_link_libraries(skiff_dep_re2 INTERFACE "-Wl,--start-group,${abseil},--end-group")
  endif()
endif()
skiff_dependency(sqlite LIBS sqlite3)
skiff_dependency(xxhash LIBS xxhash)
skiff_dependency(raft LIBS raft)
if(SKIFF_STATIC)
  skiff_dependency(archive LIBS archive zstd lzma bz2 z)
  # libarchive's tar writer shares an object with the table of all formats, and zip and xar need nettle and libxml2.
  target_link_options(skiff_dep_archive INTERFACE -Wl,--gc-sections)
else()
  skiff_dependency(archive LIBS archive zstd z)
endif()
