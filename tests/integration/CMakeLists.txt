# Tests that need a real kernel and root: containers, namespaces, cgroups. Each skips itself, saying
# why, where it cannot run.
add_executable(integration_runtime runtime_fixture.cpp)
skiff_test_sources(integration_runtime runtime_main.cpp runtime_lifecycle.cpp runtime_isolation.cpp
  runtime_streams.cpp runtime_recovery.cpp runtime_limits.cpp)
target_link_libraries(integration_runtime PRIVATE skiff_runtime Catch2::Catch2)
skiff_use_pch(integration_runtime)
add_test(NAME integration.runtime COMMAND integration_runtime)
set_tests_properties(integration.runtime PROPERTIES LABELS integration)

add_executable(integration_network network_test.cpp routes_test.cpp dns_test.cpp policy_test.cpp
               dual_stack_test.cpp
               network_fixture.cpp)
target_link_libraries(integration_network PRIVATE skiff_network skiff_proxy skiff_dns skiff_test_support
                      Catch2::Catch2WithMain)
target_include_directories(integration_network PRIVATE ${CMAKE_SOURCE_DIR}/src/node/dns)
skiff_use_pch(integration_network)
add_test(NAME integration.network COMMAND integration_network)
set_tests_properties(integration.network PROPERTIES LABELS integration)

add_executable(integration_images images_test.cpp network_fixture.cpp)
target_link_libraries(integration_images PRIVATE skiff_runtime Catch2::Catch2WithMain)
target_include_directories(integration_images PRIVATE ${CMAKE_SOURCE_DIR}/src/node/runtime)
skiff_use_pch(integration_images)
add_test(NAME integration.images COMMAND integration_images)
set_tests_properties(integration.images PROPERTIES LABELS integration)

add_executable(integration_etcd etcd_test.cpp etcd_fixture.cpp)
target_link_libraries(integration_etcd PRIVATE skiff_etcd Catch2::Catch2WithMain)
skiff_use_pch(integration_etcd)
add_test(NAME integration.etcd COMMAND integration_etcd)
set_tests_properties(integration.etcd PROPERTIES LABELS integration)

set_property(TEST integration.network integration.etcd APPEND PROPERTY LABELS long)
