# Embeds the Gateway API CRDs, in the order in which they are installed, after the definitions that they share.
# The controller starts once the last one is served.
set(gateway_crds common gatewayclasses gateways httproutes grpcroutes tlsroutes listenersets backendtlspolicies
    referencegrants)
list(TRANSFORM gateway_crds REPLACE ".+" "${root}/crds/\\0.yaml")
set(gateway_crd_table ${CMAKE_BINARY_DIR}/generated/ingress/gateway_crds.cpp)
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/generated/ingress)
find_package(Python3 REQUIRED COMPONENTS Interpreter)
add_custom_command(OUTPUT ${gateway_crd_table}
  COMMAND ${Python3_EXECUTABLE} ${root}/tool/embed_crds.py ${gateway_crd_table} ${gateway_crds}
  DEPENDS ${root}/tool/embed_crds.py ${gateway_crds}
  COMMENT "Embedding the Gateway API CRDs")
target_sources(skiff_ingress PRIVATE ${gateway_crd_table})
