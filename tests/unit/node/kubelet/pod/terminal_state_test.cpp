#include "pod/terminal_state.hpp"

#include <fstream>

#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace terminal_state_test {

using namespace skiff;
using namespace skiff::kubelet;
using builders::kDemo;
using builders::kPod;
using builders::Node;

namespace {

void lose_sandbox(Node& node) {
  for (auto& [id, sandbox] : node.runtime.sandboxes)
    sandbox.state = runtime::SandboxState::not_ready;
  for (const auto& [id, container] : node.runtime.containers) {
    if (!container.finished_at) node.runtime.exit(container.config.name, 137);
  }
  node.worker->request_sync();
  node.loop.run(6min);
}

void reboot(Node& node) {
  node.runtime.sandboxes.clear();
  node.runtime.containers.clear();
  node.restart_kubelet();
}

void write_message(const runtime::ContainerStatus& container, const std::string& text) {
  for (const auto& mount : container.config.mounts) {
    if (mount.container_path == "/said") std::ofstream(mount.host_path) << text;
  }
}

}  // namespace

TEST_CASE("a reboot restarts a running container only if its policy allows") {
  for (const std::string policy : {"Never", "OnFailure", "Always"}) {
    INFO(policy);
    Node node("{restartPolicy: " + policy + ", containers: [{name: a, " + kDemo + "}]}");
    node.start();
    reboot(node);
    CHECK(node.runtime.running() == (policy == "Never" ? 0 : 1));
    CHECK(node.status()["phase"].as_string() == (policy == "Never" ? "Failed" : "Running"));
  }
}

TEST_CASE("a container that exits while it is started reports its termination message") {
  for (const int code : {0, 1}) {
    CAPTURE(code);
    Node node("{restartPolicy: Never, containers: [{name: a, terminationMessagePath: /said, " +
              kDemo + "}], initContainers: [{name: s, restartPolicy: Always, " + kDemo + "}]}");
    node.runtime.stop_duration = 5s;  // the sidecar delays the final status
    node.runtime.on_start = [&](const runtime::ContainerStatus& container) {
      if (container.config.name != "a") return;
      write_message(container, "done");
      node.runtime.exit("a", code);
    };
    node.start();
    for (int second = 0; second < 10; ++second) {
      const api::Value status = node.status();
      for (const api::Value& container : status["containerStatuses"].items()) {
        const api::Value& terminated = container["state"]["terminated"];
        if (!terminated.is_null()) CHECK(terminated["message"].as_string() == "done");
      }
      node.loop.run(1s);
    }
    CHECK(node.status()["phase"].as_string() == (code == 0 ? "Succeeded" : "Failed"));
  }
}

TEST_CASE("every status that shows an exit has its message, also if a sync was in progress") {
  for (const std::string policy : {"Never", "OnFailure"}) {
    CAPTURE(policy);
    int exits_shown = 0;
    Node node("{restartPolicy: " + policy + ", containers: [{name: a, " + kDemo +
              ", terminationMessagePath: /said}, {name: b, " + kDemo + "}]}");
    node.pods.add_handler([&](const api::ObjectPtr&, const api::ObjectPtr& pod) {
      for (const api::Value& container : (*pod)["status"]["containerStatuses"].items()) {
        if (!container["state"].has("terminated")) continue;
        CHECK(container["state"]["terminated"]["message"].as_string() == "done");
        ++exits_shown;
      }
    });
    node.runtime.on_start = [&](const auto&) { node.runtime.create_duration = 10min; };
    node.start();
    REQUIRE(node.runtime.newest("b") == nullptr);
    write_message(*node.runtime.newest("a"), "done");
    node.exit("a", 0);
    node.loop.run(5min);  // the slow start of b is reported
    CHECK(exits_shown > 0);
  }
}

TEST_CASE("a pod that a reboot has ended reports its termination message") {
  Node node("{restartPolicy: Never, containers: [{name: a, terminationMessagePath: /said, " +
            kDemo + "}]}");
  node.start();
  write_message(*node.runtime.newest("a"), "done");
  reboot(node);
  CHECK(node.container()["state"]["terminated"]["message"].as_string().ends_with("done"));
}

TEST_CASE("a terminal pod stays terminal while its status cannot be written") {
  const std::string app = "containers: [{name: a, " + kDemo + "}]";
  const std::string never = "restartPolicy: Never, ";
  const std::string init = "{name: i, " + kDemo;
  const std::string sidecar = ", initContainers: [{name: s, restartPolicy: Always, " + kDemo;
  const auto fail_init = [](Node& n) { n.exit("i", 1); };
  const struct {
    std::string spec;
    std::function<void(Node&)> end;
    std::string result;  // phase and reason
  } rows[] = {
      {never + app + ", initContainers: [" + init + "}]", fail_init, "Failed"},
      {never + app + sidecar + "}, " + init + "}]", fail_init, "Failed"},
      {app + ", initContainers: [" + init + ", restartPolicy: Never}]", fail_init, "Failed"},
      {never + app + ", initContainers: [" + init + "}]", lose_sandbox, "Failed"},
      {never + "containers: [" + init + "}, {name: b, image: 'absent:1'}]", lose_sandbox, "Failed"},
      {never + app + sidecar +
           ", restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, "
           "values: [0]}}]}]",
       [](Node& n) { n.exit("a", 0); }, "Succeeded"},
      {never + app + ", activeDeadlineSeconds: 5", [](Node& n) { n.exit("a", 0); }, "Succeeded"},
      {app, [](Node& n) { n.worker->evict("low on memory"); }, "FailedEvicted"},
  };
  for (const auto& row : rows) {
    for (const std::string_view restart : {"nothing", "kubelet", "machine"}) {
      CAPTURE(row.spec, restart);
      Node node("{" + row.spec + "}");
      node.start();
      const auto runs = [&] {
        return std::ranges::count_if(node.runtime.history,
                                     [](const std::string& e) { return e.starts_with("run "); });
      };
      const auto before = runs();
      node.api.check_admission = [](std::string_view, const client::Ref&) {
        return Error{Code::conflict, "refused by the test"};
      };
      row.end(node);
      node.loop.run(10s);
      if (restart == "kubelet") node.restart_kubelet();
      if (restart == "machine") reboot(node);
      node.worker->request_sync();
      node.loop.run(1min);
      node.api.check_admission = nullptr;
      node.worker->request_sync();
      node.loop.run(1min);
      CHECK(runs() == before);
      CHECK(node.status()["phase"].as_string() + node.status()["reason"].as_string() == row.result);
      REQUIRE(node.api.remove_now(kPod).has_value());
      node.loop.run(1min);
      CHECK(std::filesystem::is_empty(node.options.root_dir + "/terminated"));
    }
  }
}

TEST_CASE("a completed container does not run again in a new sandbox") {
  Node node("{restartPolicy: OnFailure, initContainers: [{name: i, " + kDemo +
            "}], containers: [{name: a, " + kDemo + "}, {name: b, " + kDemo + "}]}");
  node.start();
  node.exit("i", 0);
  node.exit("a", 0);
  for (int round = 0; round < 4; ++round) {
    node.runtime.history.clear();
    lose_sandbox(node);
    node.exit("i", 0);
    CHECK(node.runtime.history == std::vector<std::string>{"run i", "run b"});
  }
  node.exit("b", 0);
  CHECK(node.status()["phase"].as_string() == "Succeeded");
}

TEST_CASE("terminal states are stored until they are removed") {
  const builders::Directory root;
  const TerminalState state{PodFailure{"Evicted", "", true},
                            StatusPatch(Value::object({{"message", "not UTF-8: \xff"}}))};
  for (const char* uid : {"kept", "gone"})
    REQUIRE(write_terminal_state(root.path, uid, state).has_value());
  REQUIRE(remove_terminal_state(root.path, "gone").has_value());
  CHECK(read_terminal_state(root.path, "kept").has_value());
  CHECK_FALSE(read_terminal_state(root.path, "gone").has_value());
}

}  // namespace terminal_state_test
