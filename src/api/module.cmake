# The schema files become C++ tables. Their order is the order of discovery.
set(schema_groups meta core apiregistration apps events authentication authorization autoscaling batch
    certificates networking policy rbac storage admissionregistration apiextensions scheduling coordination
    node discovery flowcontrol resource storagemigration metrics server)
list(TRANSFORM schema_groups PREPEND ${CMAKE_SOURCE_DIR}/src/api/schema/ OUTPUT_VARIABLE schema_files)
list(TRANSFORM schema_files APPEND .schema)
set(unserved_groups adaptermetrics admission apidiscovery audit clientcmd common config conversion
    diagnostics kubeletconfig kubeletstats kubescheduler)
list(TRANSFORM unserved_groups REPLACE ".+" "${CMAKE_SOURCE_DIR}/src/api/schema/unserved/\\0.schema"
    OUTPUT_VARIABLE unserved_files)

set(schema_compiler_sources src/api/tool/schema_compiler.cpp src/api/tool/schema_parser.cpp
    src/api/tool/schema_generator.cpp src/api/tool/view_generator.cpp)
set(schema_tables ${CMAKE_BINARY_DIR}/generated/api/schema_tables.cpp)
set(views_dir ${CMAKE_BINARY_DIR}/generated/include/skiff/api)
set(views)
foreach(package ${schema_groups} autoscaling_v2 flowcontrol_v1beta3 scheduling_v1alpha3 ${unserved_groups})
  list(APPEND views ${views_dir}/views/${package}.hpp ${views_dir}/editors/${package}.hpp)
endforeach()
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/generated/api ${views_dir}/views ${views_dir}/editors)
if(CMAKE_CROSSCOMPILING)
  # When cross-compiling, the schema compiler must be built for the host.
  find_program(SKIFF_HOST_CXX NAMES clang++-22 c++ REQUIRED)
  set(schema_compiler ${CMAKE_BINARY_DIR}/schema_compiler)
  list(TRANSFORM schema_compiler_sources PREPEND ${CMAKE_SOURCE_DIR}/)
  add_custom_command(OUTPUT ${schema_compiler}
    COMMAND ${SKIFF_HOST_CXX} -std=c++23 -O1 -o ${schema_compiler} ${schema_compiler_sources}
    DEPENDS ${schema_compiler_sources} ${CMAKE_SOURCE_DIR}/src/api/tool/schema_compiler.hpp
    COMMENT "Building the schema compiler for this machine")
else()
  add_executable(skiff_schema_compiler)
  skiff_add_unit(skiff_schema_compiler schema_compiler ${schema_compiler_sources})
  target_include_directories(skiff_schema_compiler PRIVATE ${CMAKE_SOURCE_DIR})
  target_compile_options(skiff_schema_compiler PRIVATE -O0 ${SKIFF_NO_FORTIFY})  # most of the build waits for it
  set(schema_compiler skiff_schema_compiler)
endif()
add_custom_command(OUTPUT ${schema_tables} ${views}
  COMMAND ${schema_compiler} ${schema_tables} ${views_dir} ${schema_files} --unserved ${unserved_files}
  DEPENDS ${schema_compiler} ${schema_files} ${unserved_files}
  COMMENT "Compiling the API schema")
add_custom_target(skiff_api_schema DEPENDS ${schema_tables})
add_dependencies(skiff_api skiff_api_schema)
add_dependencies(skiff_schema skiff_api_schema)
# For skiff_add_feature_schemas().
set_target_properties(skiff_api PROPERTIES SKIFF_SCHEMA_COMPILER ${schema_compiler} SKIFF_SCHEMAS "${schema_files}")
target_sources(skiff_api PRIVATE ${schema_tables} ${views})
target_include_directories(skiff_api PUBLIC ${CMAKE_BINARY_DIR}/generated/include)

# The time zones of CronJobs are built in, so that the binary does not depend on the host's tzdata.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
set(time_zones ${CMAKE_BINARY_DIR}/generated/api/time_zones.cpp)
add_custom_command(OUTPUT ${time_zones}
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/src/api/tool/time_zones.py ${time_zones}
  DEPENDS ${CMAKE_SOURCE_DIR}/src/api/tool/time_zones.py
  COMMENT "Compiling the time zones")
target_sources(skiff_api PRIVATE ${time_zones})

# RapidJSON and the field manager gain from more inlining.
if(SKIFF_HOT_OPTIONS)
  set_source_files_properties(${root}/codec/json_read.cpp ${root}/codec/json_index.cpp
    ${CMAKE_CURRENT_BINARY_DIR}/unity/api.apply.cxx PROPERTIES
    COMPILE_OPTIONS "-mllvm=-inline-threshold=250;-mllvm=-inlinehint-threshold=325")
endif()
list(APPEND separate apply config codec/json_read.cpp codec/json_index.cpp)
