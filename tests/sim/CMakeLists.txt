# Deterministic simulation: docs/internals/simulation.md.
file(GLOB sim_sources CONFIGURE_DEPENDS *.cpp)
add_executable(sim ${sim_sources})
target_link_libraries(sim PRIVATE skiff_raft skiff_store)
target_precompile_headers(sim REUSE_FROM skiff_test_pch)

# Three of four seeds simulate a cluster. The run is limited by seed count, not by time.
add_test(NAME sim.seeds COMMAND sim --seed 1000 --seeds 250)
add_test(NAME sim.replay COMMAND sim --seed 1 --seeds 8 --twice)
set_tests_properties(sim.seeds sim.replay PROPERTIES LABELS sim TIMEOUT 900)

# sim_plant(BUG SHARED SEED): checks that SEED, or one of the following seeds, detects the injected
# bug.
function(sim_plant bug shared seed)
  set(name sim.planted.${bug}.${shared})
  add_test(NAME ${name} COMMAND sim --plant ${bug} --shared ${shared} --seed ${seed} --seeds 150)
  set_tests_properties(${name} PROPERTIES LABELS sim TIMEOUT 300)
endfunction()
sim_plant(early-ack 0 1)
sim_plant(skip-on-resume 0 1)
sim_plant(false-bookmark 0 1)
sim_plant(reuse-revision 0 2)
sim_plant(early-ack 1 1)
sim_plant(forget-vote 1 22)
sim_plant(stale-read 1 1)
sim_plant(two-leaders 1 1)
sim_plant(snapshot-hole 1 1)

# Fault injection for controllers and the scheduler. It is not registered as a test yet; see
# docs/internals/simulation.md.
file(GLOB control_sources CONFIGURE_DEPENDS control/*.cpp)
add_executable(control ${control_sources})
target_link_libraries(control PRIVATE skiff_app)
target_precompile_headers(control REUSE_FROM skiff_test_pch)
