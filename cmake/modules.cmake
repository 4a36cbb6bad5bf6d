# skiff_module(FOLDER [COLD] MODULES <modules it depends on> LIBS <third-party libraries>)
#
# A module is the static library of the sources below src/FOLDER, and is named after the last part of that path. Its property
# SKIFF_FOLDER holds the path. Its dependencies are linked PUBLIC. A COLD module is not on the path of a
# request, and is optimized less. Its module.cmake may add generated sources, and may list in `separate` the files and
# folders that need a translation unit of their own. See docs/decisions/0023-layout-and-build-time.md.
define_property(GLOBAL PROPERTY SKIFF_MODULES BRIEF_DOCS "all modules")

# Clang's default thresholds, 225 and 325, inline much more than GCC does, which costs compile time and code. The precompiled
# headers of -O2 are valid for -O1 too, but Clang compares the levels.
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND (CMAKE_BUILD_TYPE STREQUAL "Release" OR SKIFF_SANITIZER))
  set(SKIFF_HOT_OPTIONS -mllvm=-inline-threshold=75 -mllvm=-inlinehint-threshold=150)
  set(SKIFF_COLD_OPTIONS -O1 -Xclang=-fno-validate-pch -mllvm=-inline-threshold=15 -mllvm=-inlinehint-threshold=15)
endif()
if(SKIFF_SANITIZER STREQUAL "address")
  # Optimizing UBSan's checks takes longer than it saves in the tests. The precompiled headers differ only in __OPTIMIZE__.
  set(SKIFF_COLD_OPTIONS -O0 -Xclang=-fno-validate-pch)
endif()
skiff_add_pchs(skiff_pch)

# Adds the translation unit NAME, which includes the given sources by their paths below an include directory of TARGET.
# CMake's own unity files hold absolute paths, which would keep checkouts from sharing a ccache.
function(skiff_add_unit target name)
  list(TRANSFORM ARGN REPLACE ".+" "#include \"\\0\"\n")
  string(JOIN "" text ${ARGN} "#ifdef SKIFF_END_OF_UNIT\nSKIFF_END_OF_UNIT\n#endif\n")  # tests/tidy/task_lifetimes.hpp
  set(path ${CMAKE_CURRENT_BINARY_DIR}/unity/${name}.cxx)
  file(CONFIGURE OUTPUT ${path} CONTENT "${text}")
  target_sources(${target} PRIVATE ${path})
endfunction()

# Adds one translation unit for the module, or one for each folder.
function(skiff_add_unity_sources name)
  set(units)
  foreach(source IN LISTS ARGN)
    cmake_path(GET source PARENT_PATH folder)
    set(unit ${name})
    if(folder AND (SKIFF_UNITY STREQUAL "folder" OR folder IN_LIST separate))
      set(unit ${name}/${folder})
    endif()
    list(APPEND units ${unit})
    list(APPEND sources_${unit} ${source})
  endforeach()
  list(REMOVE_DUPLICATES units)
  foreach(unit IN LISTS units)
    string(REPLACE "/" "." file_name ${unit})
    skiff_add_unit(skiff_${name} ${file_name} ${sources_${unit}})
  endforeach()
endfunction()

add_custom_target(skiff_schema)  # all generated views and editors

# Compiles each PACKAGE.schema in the folder of a feature to skiff/features/NAME/views/PACKAGE.hpp and
# skiff/features/NAME/editors/PACKAGE.hpp (src/api/schema/README.md).
function(skiff_add_feature_schemas name root)
  file(GLOB schemas CONFIGURE_DEPENDS ${root}/*.schema)
  if(NOT schemas)
    return()
  endif()
  get_target_property(compiler skiff_api SKIFF_SCHEMA_COMPILER)
  get_target_property(imports skiff_api SKIFF_SCHEMAS)
  set(directory ${CMAKE_BINARY_DIR}/generated/include/skiff/features/${name})
  file(MAKE_DIRECTORY ${directory}/views ${directory}/editors)
  set(headers)
  foreach(schema IN LISTS schemas)
    cmake_path(GET schema STEM package)
    list(APPEND headers ${directory}/views/${package}.hpp ${directory}/editors/${package}.hpp)
  endforeach()
  add_custom_command(OUTPUT ${headers}
    COMMAND ${compiler} --feature features/${name} ${directory} ${schemas} --imports ${imports}
    DEPENDS ${compiler} ${schemas} ${imports}
    COMMENT "Compiling the schema of ${name}")
  add_custom_target(skiff_${name}_schema DEPENDS ${headers})
  add_dependencies(skiff_${name}_schema skiff_api_schema)  # which builds the compiler
  add_dependencies(skiff_${name} skiff_${name}_schema)
  add_dependencies(skiff_schema skiff_${name}_schema)
endfunction()

# Sets VARIABLE to the .cpp files in the module's FOLDER below TOP, relative to that folder.
function(skiff_glob_sources variable top folder)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS RELATIVE ${top}/${folder} ${top}/${folder}/*.cpp)
  list(FILTER sources EXCLUDE REGEX "^tool/")  # programs that the build runs
  if(folder STREQUAL "api")
    list(FILTER sources EXCLUDE REGEX "^(client|controller|wellknown)/")  # modules of their own
  endif()
  set(${variable} ${sources} PARENT_SCOPE)
endfunction()

function(skiff_module folder)
  cmake_path(GET folder FILENAME name)
  cmake_parse_arguments(ARG "COLD" "" "MODULES;LIBS" ${ARGN})
  if(SKIFF_SANITIZER AND NOT name MATCHES "^(base|http|api|store)$")
    set(ARG_COLD ON)  # optimizing instrumented code takes long, and pays off only in the most used modules
  endif()
  set(root ${CMAKE_SOURCE_DIR}/src/${folder})
  add_library(skiff_${name} STATIC)
  set_target_properties(skiff_${name} PROPERTIES SKIFF_FOLDER ${folder})
  target_include_directories(skiff_${name} PUBLIC ${CMAKE_SOURCE_DIR}/include PRIVATE ${root})
  list(TRANSFORM ARG_MODULES PREPEND skiff_)
  target_link_libraries(skiff_${name} PUBLIC ${ARG_LIBS} ${ARG_MODULES})
  if(folder MATCHES "^features/")
    skiff_add_feature_schemas(${name} ${root})
  endif()
  set(separate)
  include(${root}/module.cmake OPTIONAL)

  skiff_glob_sources(sources ${CMAKE_SOURCE_DIR}/src ${folder})
  if(SKIFF_UNITY)
    list(REMOVE_ITEM sources ${separate})
    skiff_add_unity_sources(${name} ${sources})
    set(sources ${separate})
    list(FILTER sources INCLUDE REGEX "\\.cpp$")
  endif()
  list(TRANSFORM sources PREPEND ${root}/)
  target_sources(skiff_${name} PRIVATE ${sources})

  file(GLOB_RECURSE c_sources CONFIGURE_DEPENDS ${root}/*.c)
  if(c_sources)
    # A target of their own, because the precompiled header is C++.
    add_library(skiff_${name}_c OBJECT ${c_sources})
    target_include_directories(skiff_${name}_c PRIVATE ${root})
    target_sources(skiff_${name} PRIVATE $<TARGET_OBJECTS:skiff_${name}_c>)
  endif()

  skiff_use_pch(skiff_${name})
  if(name STREQUAL "base" AND CMAKE_DISABLE_PRECOMPILE_HEADERS)  # for clang-tidy and clangd
    target_compile_options(skiff_base PUBLIC "$<$<COMPILE_LANGUAGE:CXX>:-include${root}/pch.hpp>")
  endif()
  if(ARG_COLD)
    target_compile_options(skiff_${name} PRIVATE ${SKIFF_COLD_OPTIONS})
  else()
    target_compile_options(skiff_${name} PRIVATE ${SKIFF_HOT_OPTIONS})
    set_property(GLOBAL APPEND PROPERTY SKIFF_HOT_LIBRARIES skiff_${name})
  endif()
  set_property(GLOBAL APPEND PROPERTY SKIFF_MODULES ${name})
endfunction()

# Includes src/features/NAME/feature.cmake, which calls skiff_module(features/NAME ...), for every feature, and sets
# SKIFF_FEATURE_LIBRARIES. The generated header skiff/features/NAME/feature.hpp declares skiff::NAME::make_feature(), which the
# feature defines, and skiff/features.hpp includes all of those.
function(skiff_add_features)
  file(GLOB declarations CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/features/*/feature.cmake)
  set(generated ${CMAKE_BINARY_DIR}/generated/include/skiff)
  set(includes)
  set(libraries)
  foreach(declaration IN LISTS declarations)
    include(${declaration})
    cmake_path(GET declaration PARENT_PATH folder)
    cmake_path(GET folder FILENAME feature)
    configure_file(cmake/feature.hpp.in ${generated}/features/${feature}/feature.hpp @ONLY)
    string(APPEND includes "#include \"skiff/features/${feature}/feature.hpp\"\n")
    list(APPEND libraries skiff_${feature})
  endforeach()
  file(CONFIGURE OUTPUT ${generated}/features.hpp CONTENT "// Generated: skiff's own features.\n#pragma once\n\n${includes}")
  set(SKIFF_FEATURE_LIBRARIES ${libraries} PARENT_SCOPE)
endfunction()
