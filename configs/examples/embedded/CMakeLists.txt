# A program that embeds a control plane (docs/guides/embedding.md).
cmake_minimum_required(VERSION 4.4)
project(embedded CXX)
find_package(skiff REQUIRED)
add_executable(embedded main.cpp)
target_link_libraries(embedded PRIVATE skiff::skiff)
