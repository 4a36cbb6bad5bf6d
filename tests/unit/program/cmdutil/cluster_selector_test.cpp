#include "skiff/program/cmdutil/cluster_selector.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>

#include "support/fixture.hpp"

namespace cluster_selector_test {

class ScopedVariable {
 public:
  ScopedVariable(const char* name, const std::string& value) : name_(name) {
    if (const char* old = std::getenv(name)) old_ = old;
    ::setenv(name, value.c_str(), 1);
  }
  ~ScopedVariable() { old_ ? ::setenv(name_, old_->c_str(), 1) : ::unsetenv(name_); }

 private:
  const char* name_;
  std::optional<std::string> old_;
};

std::string kubectl_file() {
  const auto target = skiff::cmdutil::ClusterSelector{}.select_for_kubectl();
  REQUIRE(target.has_value());
  return target->kubeconfig.paths.front();
}

TEST_CASE("under sudo, kubectl prefers $KUBECONFIG, then the node's kubeconfig, then root's") {
  if (::geteuid() != 0) SKIP("needs root");
  const skiff::test::Directory home, node;
  const ScopedVariable variables[] = {{"HOME", home.path},
                                      {"SKIFF_DATA_DIR", node.path},
                                      {"SUDO_UID", "65534"},
                                      {"KUBECONFIG", ""}};
  const char* const config = R"(
clusters: [{name: a, cluster: {server: "https://a:443"}}]
contexts: [{name: a, context: {cluster: a}}]
current-context: a
)";
  const std::string roots = home.path + "/.kube/config";
  std::filesystem::create_directory(home.path + "/.kube");
  std::ofstream(roots) << config;
  std::ofstream(node.path + "/agent.json") << "{}";
  CHECK(kubectl_file() == roots);

  std::ofstream(node.path + "/kubeconfig") << config;
  CHECK(kubectl_file() == node.path + "/kubeconfig");

  const ScopedVariable named("KUBECONFIG", roots);
  CHECK(kubectl_file() == roots);
}

}  // namespace cluster_selector_test
