# Third-party libraries, all from Debian packages. third_party/README.md gives the purpose of each.
find_package(Threads REQUIRED)

if(SKIFF_STATIC)
  set(CMAKE_FIND_LIBRARY_SUFFIXES .a)
  add_link_options(-static-pie)
endif()
find_program(SKIFF_MOLD mold)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
  # Errata of the Cortex-A53 (Raspberry Pi 3). GNU ld and LLD implement the option; mold accepts and ignores it.
  add_compile_options(-mfix-cortex-a53-835769)
  add_link_options(-Wl,--fix-cortex-a53-843419)
elseif(SKIFF_MOLD)
  add_link_options(-fuse-ld=mold)
endif()
# Only GCC 12 is kept free of warnings. A new warning of another compiler must not stop a user's build.
if(SKIFF_WERROR AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13)
  add_compile_options(-Werror)
endif()

# Exploit mitigations (docs/security.md). e2e.hardening checks them in the binary.
add_compile_options(-fPIE -fstack-protector-strong -fstack-clash-protection)
add_compile_definitions(_GLIBCXX_ASSERTIONS $<$<CONFIG:Release>:_FORTIFY_SOURCE=2>)
add_link_options(-Wl,-z,relro,-z,now,-z,noexecstack -Wl,--build-id=sha1)

# The binary must not depend on the checkout's path. Under ./dev, ccache makes paths relative to the build directory.
# Without ccache, these options give the same names, so that `./dev reproduce` gets the same bytes. They would keep
# checkouts from sharing a cache.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT CMAKE_CXX_COMPILER_LAUNCHER AND NOT CMAKE_CROSSCOMPILING)
  add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}/=../ -ffile-prefix-map=${CMAKE_BINARY_DIR}/=)
endif()

add_compile_options(-Wall -Wextra -Wno-missing-field-initializers)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  add_compile_options("$<$<COMPILE_LANGUAGE:CXX>:-Wno-maybe-uninitialized;-Wno-mismatched-new-delete>" -fpch-preprocess)
  if(CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 13)
    # A typed view is a temporary, but the references that it returns point into the object that it views.
    add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wno-dangling-reference>)
  endif()
  if(SKIFF_UNITY)
    # GCC treats an included source file as a header, which causes false linkage warnings. Its garbage
    # collection only costs time below 700 MB.
    add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wno-subobject-linkage> --param=ggc-min-heapsize=700000)
  endif()
  if(CMAKE_BUILD_TYPE STREQUAL "Release")
    # GCC 12 sees overflows in inlined std::string code where there are none (GCC bugs 105329, 105651).
    add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wno-restrict> -Wno-array-bounds -Wno-stringop-overflow
                        -Wno-stringop-overread)
  endif()
else()
  add_compile_options("SHELL:-Xclang -fno-pch-timestamp")  # for ccache
endif()
if(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
  # Match amd64, where most tests run: signed `char` and no fused multiply-add.
  add_compile_options(-fsigned-char -ffp-contract=off)
endif()
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  add_compile_options(-ffunction-sections -fdata-sections)
  add_link_options(-Wl,--gc-sections)
endif()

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
skiff_dependency(seccomp LIBS seccomp)
skiff_dependency(rapidjson DEFINITIONS RAPIDJSON_HAS_STDSTRING=1)
skiff_dependency(yaml LIBS yaml)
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
  skiff_dependency(archive LIBS archive lz4 zstd acl attr xml2 icui18n icuuc icudata lzma bz2 nettle z crypto)
else()
  skiff_dependency(archive LIBS archive zstd z)
endif()
