# End-to-end tests: real clients against the release binary. Each has its own network and mount
# namespaces, data directory and cgroups, so they can run in parallel. Skipped tests print the reason.
set(run ${CMAKE_CURRENT_SOURCE_DIR}/run)
set(slowdown 1)
if(SKIFF_SANITIZER)
  set(run python3 ${CMAKE_CURRENT_SOURCE_DIR}/lib/sanitized.py ${SKIFF_SANITIZER} $<TARGET_FILE:skiff>)
  set(slowdown 5)
endif()
math(EXPR timeout "600 * ${slowdown}")
math(EXPR go_timeout "1500 * ${slowdown}")
file(GLOB scripts CONFIGURE_DEPENDS */*.py)
list(FILTER scripts EXCLUDE REGEX "/lib/[^/]*$")
foreach(script IN LISTS scripts)
  get_filename_component(name ${script} NAME_WE)
  add_test(NAME e2e.${name} COMMAND ${run} ${name})
  set_tests_properties(e2e.${name} PROPERTIES LABELS e2e SKIP_RETURN_CODE 77 TIMEOUT ${timeout})
endforeach()
# These compile client-go and controller-runtime first, into a shared cache. They are the longest, so they start first.
set_tests_properties(e2e.client_libraries e2e.envtest_go e2e.sample_operator e2e.saved_clusters
  PROPERTIES TIMEOUT ${go_timeout} RESOURCE_LOCK go_cache COST 1000)
# Both use the default data directory, and so the same cgroup. A server that starts kills the containers
# in it that it does not know.
set_tests_properties(e2e.documents e2e.installers PROPERTIES RESOURCE_LOCK default_cgroup)
# It must complete thousands of TLS handshakes within the server's timeout for a first request.
set_tests_properties(e2e.anonymous_memory PROPERTIES RUN_SERIAL ON)
foreach(name administration encryption_commands failover)
  add_test(NAME e2e.${name}_etcd COMMAND ${run} ${name} --etcd)
  set_tests_properties(e2e.${name}_etcd PROPERTIES LABELS e2e SKIP_RETURN_CODE 77 TIMEOUT ${timeout})
endforeach()
# The same with the oldest kubectl that is still in common use.
add_test(NAME e2e.kubectl_verbs_1.30 COMMAND ${run} kubectl_verbs)
set_tests_properties(e2e.kubectl_verbs_1.30 PROPERTIES LABELS e2e SKIP_RETURN_CODE 77 TIMEOUT ${timeout} ENVIRONMENT SKIFF_KUBECTL=1.30)

# These use less than 40% of a CPU: they wait for timeouts, leases and back-offs.
set(waiting agents cluster_pods failover faults_agent host_firewalls install measured_health offline plugins
    recovery rollback_without_quorum shop undo_volumes up)
list(TRANSFORM waiting PREPEND e2e.)
skiff_assign_test_slots(${waiting})
# The longest start early, so that none runs alone at the end.
set_tests_properties(e2e.documents e2e.fleet_upgrade e2e.install e2e.migrate e2e.package e2e.published PROPERTIES COST 100)
