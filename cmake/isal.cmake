# Adds ISA-L's inflater to the runtime, on x86-64. Debian has only a shared library, so a static build compiles the source of the
# installed package, unless the host has libisal.a.
find_library(SKIFF_LIB_isal NAMES isal)
if(SKIFF_LIB_isal OR NOT SKIFF_STATIC)
  skiff_dependency(isal LIBS isal)
  target_link_libraries(skiff_runtime PUBLIC skiff::isal)
  return()
endif()

find_program(SKIFF_NASM nasm REQUIRED)
execute_process(
  COMMAND python3 -B ${CMAKE_SOURCE_DIR}/packaging/source_package.py libisal-dev:amd64 ${CMAKE_SOURCE_DIR}/build/tools/sources
  OUTPUT_VARIABLE isal_source OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
# dpkg writes this file when it upgrades the package.
file(GLOB isal_record /var/lib/dpkg/info/libisal-dev*.list)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${isal_record})
# The link keeps the version, and where build/tools leads, out of the objects.
set(isal ${CMAKE_BINARY_DIR}/isal/source)
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/isal)
file(CREATE_LINK ${isal_source} ${isal} SYMBOLIC)
file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/isal/version CONTENT "${isal_source}\n")

# The inflater refers to the compressor and to checksums, which are never called. Their portable forms satisfy the linker.
set(isal_files adler32_base encode_df flatten_ll huff_codes hufftables_c igzip igzip_base igzip_base_aliases igzip_icf_base
               igzip_icf_body igzip_inflate proc_heap_base ../crc/crc_base ../crc/crc64_base ../crc/crc_base_aliases)
list(TRANSFORM isal_files REPLACE ".+" "${isal}/igzip/\\0.c")
add_library(isal_objects OBJECT ${isal_files})
target_include_directories(isal_objects PRIVATE ${isal}/include)
target_compile_options(isal_objects PRIVATE -w)
set_source_files_properties(${isal_files} PROPERTIES OBJECT_DEPENDS ${CMAKE_BINARY_DIR}/isal/version)
# This function comes from igzip_inflate_multibinary.asm, which selects the code for the CPU.
set_source_files_properties(${isal}/igzip/igzip_base_aliases.c PROPERTIES
  COMPILE_DEFINITIONS decode_huffman_code_block_stateless=isal_unused_alias)
target_sources(skiff_runtime PRIVATE $<TARGET_OBJECTS:isal_objects>)

foreach(file igzip_decode_block_stateless_01 igzip_decode_block_stateless_04 igzip_inflate_multibinary rfc1951_lookup)
  set(object ${CMAKE_BINARY_DIR}/isal/${file}.o)
  # An object records the path of its source, so that is relative.
  add_custom_command(OUTPUT ${object}
    COMMAND ${SKIFF_NASM} -f elf64 -DINTEL_CET_ENABLED -Iinclude/ -Iigzip/ igzip/${file}.asm -o ${object}
    DEPENDS ${CMAKE_BINARY_DIR}/isal/version WORKING_DIRECTORY ${isal})
  target_sources(skiff_runtime PRIVATE ${object})
endforeach()
