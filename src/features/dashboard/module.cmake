# Builds the dashboard in web/ with npm, compresses it and embeds it. If npm or its packages are
# unavailable, skiff is built without the dashboard, and `skiff open` reports that.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
file(GLOB_RECURSE page_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/web/src/* ${CMAKE_SOURCE_DIR}/web/public/*)
set(page_files ${CMAKE_SOURCE_DIR}/web/index.html ${CMAKE_SOURCE_DIR}/web/vite.config.ts
    ${CMAKE_SOURCE_DIR}/web/package.json ${CMAKE_SOURCE_DIR}/web/package-lock.json)
set(page_assets ${CMAKE_BINARY_DIR}/generated/web/assets.cpp)
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/generated/web)
add_custom_command(OUTPUT ${page_assets} ${CMAKE_BINARY_DIR}/generated/web/dist/index.html
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/src/features/dashboard/tool/build_dashboard.py ${CMAKE_SOURCE_DIR}/web ${page_assets}
  DEPENDS ${page_sources} ${page_files} ${CMAKE_SOURCE_DIR}/src/features/dashboard/tool/build_dashboard.py
  COMMENT "Building the dashboard")
target_sources(skiff_dashboard PRIVATE ${page_assets})
