# Beast takes long to compile, and these rarely change.
list(APPEND separate beast.cpp streaming/websocket.cpp)
set_source_files_properties(${root}/streaming/websocket.cpp PROPERTIES COMPILE_OPTIONS "${SKIFF_COLD_OPTIONS}")
