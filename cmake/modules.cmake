# skiff_module(NAME MODULES <modules it may see> LIBS <outside libraries>)
# A module is a static library of src/NAME/**.cpp. Modules it stands on are linked PUBLIC, so that their doors
# can be included; a module has nothing else to include. With no source yet it does not exist.
define_property(GLOBAL PROPERTY SKIFF_MODULES BRIEF_DOCS "modules that exist")

function(skiff_module name)
  cmake_parse_arguments(ARG "" "" "MODULES;LIBS" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/${name}/*.cpp)
  file(GLOB_RECURSE c_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/${name}/*.c)
  list(FILTER sources EXCLUDE REGEX "src/app/cmd/main\\.cpp$")
  list(FILTER sources EXCLUDE REGEX "/tool/")  # programs that run at build time
  if(NOT sources)
    return()
  endif()
  add_library(skiff_${name} STATIC ${sources})
  target_include_directories(skiff_${name} PUBLIC ${CMAKE_SOURCE_DIR}/include
                             PRIVATE ${CMAKE_SOURCE_DIR}/src/${name})
  target_link_libraries(skiff_${name} PUBLIC ${ARG_LIBS})
  foreach(module IN LISTS ARG_MODULES)
    if(TARGET skiff_${module})
      target_link_libraries(skiff_${name} PUBLIC skiff_${module})
    endif()
  endforeach()
  if(c_sources)
    # By themselves: the precompiled header is C++.
    add_library(skiff_${name}_c OBJECT ${c_sources})
    target_include_directories(skiff_${name}_c PRIVATE ${CMAKE_SOURCE_DIR}/src/${name})
    target_sources(skiff_${name} PRIVATE $<TARGET_OBJECTS:skiff_${name}_c>)
  endif()
  if(name STREQUAL "base")
    target_precompile_headers(skiff_base PRIVATE ${CMAKE_SOURCE_DIR}/src/base/pch.hpp)
  else()
    target_precompile_headers(skiff_${name} REUSE_FROM skiff_base)
  endif()
  if(EXISTS ${CMAKE_SOURCE_DIR}/src/${name}/module.cmake)
    include(${CMAKE_SOURCE_DIR}/src/${name}/module.cmake)  # generated sources and the like
  endif()
  set_property(GLOBAL APPEND PROPERTY SKIFF_MODULES ${name})
endfunction()
