# A skiff with a scheduler plugin and a controller of its own (docs/guides/embedding.md).
cmake_minimum_required(VERSION 4.4)
project(custom-server CXX)
find_package(skiff REQUIRED)
add_executable(custom-server main.cpp)
target_link_libraries(custom-server PRIVATE skiff::skiff)
