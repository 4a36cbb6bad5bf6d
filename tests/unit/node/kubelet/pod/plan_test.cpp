#include <catch2/catch_test_macros.hpp>

#include "spec/resources.hpp"
#include "unit/node/kubelet/builders.hpp"

namespace plan_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

std::string text_of(const Actions& actions) {
  std::string out;
  const auto word = [&](const std::string& w) { out += (out.empty() ? "" : " ") + w; };
  if (actions.create_sandbox) word("sandbox");
  if (actions.finished) word("finished");
  if (actions.restart_all) word("all");
  for (const Kill& k : actions.kill) word("-" + k.name);
  for (const std::string& name : actions.start) word("+" + name);
  return out;
}

// Two containers a and b, init containers i and j, a sidecar s between them.
std::string spec(const std::string& policy, bool init = false) {
  std::string out = "{restartPolicy: " + policy + ", containers: [{name: a}, {name: b}]";
  if (init) out += ", initContainers: [{name: i}, {name: s, restartPolicy: Always}, {name: j}]";
  return out + "}";
}

}  // namespace

TEST_CASE("the pod plan selects the next action") {
  const std::string always = spec("Always");
  const std::string on_failure = spec("OnFailure");
  const std::string never = spec("Never");
  struct Row {
    const char* what;
    std::string spec;
    const char* seen;
    const char* actions;
  };
  const Row rows[] = {
      {"all containers of a new sandbox", always, "", "+a +b"},
      {"nothing while all run", always, "a=run b=run", ""},
      {"one that was created and not started", always, "a=created b=run", "+a"},
      {"whatever ended, under Always", always, "a=0 b=1", "+a +b"},
      {"what failed, under OnFailure", on_failure, "a=0 b=1", "+b"},
      {"nothing under Never while one runs", never, "a=1 b=run", ""},
      {"one that never ran, under Never", never, "a=1", "+b"},
      {"the end, under OnFailure", on_failure, "a=0 b=0", "finished"},
      {"the end, under Never", never, "a=0 b=7", "finished"},
      {"an unhealthy one", always, "a=unhealthy b=run", "-a"},

      {"init containers one by one", spec("Always", true), "", "+i"},
      {"waiting for an init container", spec("Always", true), "i=run", ""},
      {"then the sidecar", spec("Always", true), "i=0", "+s"},
      {"a sidecar that has not started holds up the rest", spec("Always", true), "i=0 s=starting",
       ""},
      {"then the next init container", spec("Always", true), "i=0 s=run", "+j"},
      {"then the containers", spec("Always", true), "i=0 s=run j=0", "+a +b"},
      {"an init container that failed, again", spec("Always", true), "i=1", "+i"},
      {"again under OnFailure", spec("OnFailure", true), "i=1", "+i"},
      {"for good under Never", spec("Never", true), "i=1", "finished"},
      {"a sidecar that died while init containers run", spec("Never", true), "i=0 s=1 j=run", "+s"},
      {"it does not hold up the containers", spec("Never", true), "i=0 s=1 j=0", "+s +a +b"},
      {"nor does its startup probe", spec("Always", true), "i=0 s=starting j=1", "+j"},
      {"a probe that ends the last container ends the pod", never, "a=unhealthy b=0", "finished"},
      {"restarts wait for the last sidecar if nothing runs",
       "{containers: [{name: a}], initContainers: [{name: s, restartPolicy: Always}]}", "s=1 a=1",
       "+s"},
      {"a sidecar that died later", spec("Never", true), "i=0 s=0 j=0 a=run b=run", "+s"},
      {"an unhealthy sidecar", spec("Never", true), "i=0 s=unhealthy j=0 a=run b=run", "-s"},
      {"the end, sidecar or not", spec("Never", true), "i=0 s=run j=0 a=0 b=1", "finished"},
      {"init containers whose records are gone are not run again", spec("Always", true),
       "s=run a=run b=1", "+b"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    CHECK(text_of(plan(*builders::typed_pod(row.spec), builders::observed(row.seen))) ==
          row.actions);
  }
}

TEST_CASE("the pod plan without a sandbox") {
  struct Row {
    const char* what;
    std::string spec;
    const char* seen;
    const char* actions;
  };
  const Row rows[] = {
      {"a new pod", spec("Always"), "", "sandbox"},
      {"its containers died with it", spec("Always"), "a=137 b=137", "sandbox"},
      {"some are to run again", spec("OnFailure"), "a=0 b=137", "sandbox"},
      {"none is to run again", spec("Never"), "a=137 b=137", "finished"},
      {"only a sidecar has run", spec("Never", true), "s=137", "sandbox"},
      {"a container's own policy counts", "{containers: [{name: a, restartPolicy: Never}]}", "a=1",
       "finished"},
      {"the pod had ended before", spec("OnFailure"), "a=0 b=0", "finished"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    CHECK(text_of(plan(*builders::typed_pod(row.spec), builders::observed(row.seen, false))) ==
          row.actions);
  }
}

TEST_CASE("an init container that ran out of memory has failed, whatever its exit code") {
  Observed observed = builders::observed("i=0");
  observed.containers["i"].reason = "OOMKilled";
  CHECK(text_of(plan(*builders::typed_pod(spec("Always", true)), observed)) == "+i");
  CHECK(text_of(plan(*builders::typed_pod(spec("Never", true)), observed)) == "finished");
}

TEST_CASE("ephemeral containers run only once") {
  const auto pod = builders::typed_pod(
      "{restartPolicy: Never, containers: [{name: a}], initContainers: [{name: i}], "
      "ephemeralContainers: [{name: e}]}");
  struct Row {
    const char* what;
    const char* seen;
    const char* actions;
  };
  const Row rows[] = {
      {"while an init container hangs", "i=run", "+e"},
      {"beside the containers", "i=0 a=run", "+e"},
      {"once", "i=0 a=run e=1", ""},
      {"they do not keep the pod running", "i=0 a=0 e=run", "finished"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    CHECK(text_of(plan(*pod, builders::observed(row.seen))) == row.actions);
  }
}

TEST_CASE("a container's own restart policy and rules") {
  const std::string on_42 =
      "restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]";
  const std::string all_but_1 =
      "restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: NotIn, values: "
      "[1]}}]";
  struct Row {
    const char* what;
    std::string container;
    const char* policy;  // the pod's
    int code;
    AfterExit then;
  };
  const Row rows[] = {
      {"its own Never", "{name: a, restartPolicy: Never}", "Always", 1, AfterExit::no_restart},
      {"its own Always", "{name: a, restartPolicy: Always}", "Never", 0, AfterExit::restart},
      {"its own OnFailure", "{name: a, restartPolicy: OnFailure}", "Never", 0,
       AfterExit::no_restart},
      {"a rule that fits", "{name: a, restartPolicy: Never, " + on_42 + "}", "Never", 42,
       AfterExit::restart},
      {"a rule that does not", "{name: a, restartPolicy: Never, " + on_42 + "}", "Always", 1,
       AfterExit::no_restart},
      {"a rule for the whole pod", "{name: a, restartPolicy: Never, " + all_but_1 + "}", "Never",
       42, AfterExit::restart_all},
      {"its exception", "{name: a, restartPolicy: Never, " + all_but_1 + "}", "Never", 1,
       AfterExit::no_restart},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    const auto pod = builders::typed_pod("{restartPolicy: " + std::string(row.policy) +
                                         ", containers: [" + row.container + "]}");
    CHECK(after_exit(*pod, pod->spec().containers()[0], row.code) == row.then);
  }
  const auto pod = builders::typed_pod("{containers: [{name: a, restartPolicy: Never, " +
                                       all_but_1 + "}, {name: b}]}");
  CHECK(text_of(plan(*pod, builders::observed("a=42 b=run"))) == "all");
}

TEST_CASE("the QoS class follows from requests and limits") {
  struct Row {
    const char* what;
    const char* spec;
    const char* qos;
  };
  const Row rows[] = {
      {"nothing", "{containers: [{name: a}]}", "besteffort"},
      {"a request", "{containers: [{resources: {requests: {cpu: '1'}}}]}", "burstable"},
      {"requests of nothing", "{containers: [{resources: {requests: {cpu: '0'}}}]}", "besteffort"},
      {"limits only", "{containers: [{resources: {limits: {cpu: '1', memory: 1Gi}}}]}",
       "guaranteed"},
      {"equal in another spelling",
       "{containers: [{resources: {limits: {cpu: '1', memory: 1Gi}, "
       "requests: {cpu: 1000m, memory: 1024Mi}}}]}",
       "guaranteed"},
      {"unequal",
       "{containers: [{resources: {limits: {cpu: '2', memory: 1Gi}, "
       "requests: {cpu: '1', memory: 1Gi}}}]}",
       "burstable"},
      {"no limit of memory", "{containers: [{resources: {limits: {cpu: '1'}}}]}", "burstable"},
      {"one without any",
       "{containers: [{resources: {limits: {cpu: '1', memory: 1Gi}}}, {name: b}]}", "burstable"},
      {"an init container without any",
       "{containers: [{resources: {limits: {cpu: '1', memory: 1Gi}}}], initContainers: [{}]}",
       "burstable"},
      {"the pod's as a whole",
       "{resources: {limits: {cpu: '1', memory: 1Gi}}, containers: [{name: a}]}", "guaranteed"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    CHECK(qos_class_of(*builders::typed_pod(row.spec)) == row.qos);
  }
}

}  // namespace plan_test
