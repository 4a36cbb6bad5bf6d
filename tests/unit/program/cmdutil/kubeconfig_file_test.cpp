// Tests adding a context to a user's kubeconfig and removing it.
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "support/fixture.hpp"

namespace kubeconfig_file_test {

using namespace skiff;
using namespace skiff::cmdutil;
using api::Value;

namespace {

namespace fs = std::filesystem;

const char* const kServerConfig = R"(
clusters: [{name: skiff, cluster: {server: "https://127.0.0.1:6443"}}]
users: [{name: admin, user: {token: t}}]
contexts: [{name: skiff, context: {cluster: skiff, user: admin}}]
current-context: skiff
)";

const char* const kUserConfig = R"(
apiVersion: v1
kind: Config
preferences: {colors: true}
clusters: [{name: work, cluster: {server: "https://work:443", insecure-skip-tls-verify: true}}]
users: [{name: me, user: {exec: {command: aws, args: ["0123", "1e3", "yes"]}}}]
contexts: [{name: work, context: {cluster: work, user: me, namespace: "007"}}]
current-context: work
extensions: [{name: x, extension: {a: 1.5}}]
)";

Value yaml(const std::string& text) { return *api::parse_yaml(text); }

std::string read(const fs::path& path) {
  std::stringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

}  // namespace

TEST_CASE("kubeconfig: adding and removing a context preserves the rest") {
  Value config = yaml(kUserConfig);
  CHECK(add_context(config, yaml(kServerConfig), "skiff-a") == "skiff-a");
  CHECK(config["current-context"].as_string() == "work");
  config.set("current-context", "skiff-a");
  CHECK(config["contexts"].size() == 2);
  CHECK(config["contexts"][1]["context"]["user"].as_string() == "skiff-a");
  CHECK(config["users"][1]["user"]["token"].as_string() == "t");
  const Value once = config;
  CHECK(add_context(config, yaml(kServerConfig), "skiff-a") == "skiff-a");
  CHECK(config == once);
  CHECK(remove_context(config, yaml(kServerConfig), "skiff-a", "work"));
  CHECK(config == yaml(kUserConfig));
  CHECK_FALSE(remove_context(config, yaml(kServerConfig), "skiff-a", "work"));
}

TEST_CASE("kubeconfig: a deleted previous context is not restored") {
  Value config = Value::object();
  add_context(config, yaml(kServerConfig), "one");
  config.set("current-context", "one");
  CHECK(remove_context(config, yaml(kServerConfig), "one", "was"));
  CHECK(config["current-context"].as_string().empty());
  // If the user has since switched contexts, that choice is kept.
  add_context(config, yaml(kServerConfig), "one");
  add_context(config, yaml(kServerConfig), "two");
  config.set("current-context", "two");
  CHECK(remove_context(config, yaml(kServerConfig), "one", ""));
  CHECK(config["current-context"].as_string() == "two");
}

TEST_CASE("kubeconfig: the file that kubectl would write to") {
  test::Directory d;
  std::ofstream(d.path + "/b") << "{}";
  struct Row {
    std::string variable, want;
  };
  const Row rows[] = {{"", "/home/x/.kube/config"},
                      {"/nowhere/a", "/nowhere/a"},
                      {"/nowhere/a:" + d.path + "/b:/nowhere/c", d.path + "/b"},
                      {"/nowhere/a::/nowhere/c", "/nowhere/c"}};
  for (const Row& row : rows) {
    INFO(row.variable);
    CHECK(client::KubeconfigFiles::listed(row.variable, "/home/x").file_to_change() == row.want);
  }
}

TEST_CASE("kubeconfig: files are replaced atomically") {
  test::Directory d;
  const fs::path file = d.path + "/config";
  const auto add = [](Value& config) {
    add_context(config, yaml(kServerConfig), "skiff");
    return true;
  };
  SECTION("a link is followed, and the mode stays") {
    std::ofstream(file) << kUserConfig;
    ::chmod(file.c_str(), 0640);
    fs::create_symlink(file, d.path + "/link");
    REQUIRE(test::ok(change_kubeconfig(d.path + "/link", add)));
    CHECK(fs::is_symlink(d.path + "/link"));
    struct stat st {};
    REQUIRE(::stat(file.c_str(), &st) == 0);
    CHECK((st.st_mode & 07777U) == 0640);
    Value now = yaml(read(file));
    CHECK(remove_context(now, yaml(kServerConfig), "skiff", "work"));
    CHECK(now == yaml(kUserConfig));
  }
  SECTION("a new one is for its owner alone") {
    const std::string fresh = d.path + "/new/config";
    REQUIRE(test::ok(change_kubeconfig(fresh, add)));
    struct stat st {};
    REQUIRE(::stat(fresh.c_str(), &st) == 0);
    CHECK((st.st_mode & 07777U) == 0600);
  }
  SECTION("what cannot be read is not written") {
    for (const char* text : {"a: [", "just words", "a: 1\n---\nb: 2\n"}) {
      INFO(text);
      std::ofstream(file, std::ios::trunc) << text;
      const auto done = change_kubeconfig(file, add);
      REQUIRE_FALSE(done.has_value());
      CHECK(done.error().message.find("was not modified") != std::string::npos);
      CHECK(read(file) == text);
    }
  }
  SECTION("the lock of a killed command is taken over") {
    const pid_t child = ::fork();
    if (child == 0) ::_exit(change_kubeconfig(file, [](Value&) -> bool { ::_exit(0); }) ? 1 : 2);
    REQUIRE(::waitpid(child, nullptr, 0) == child);
    REQUIRE(fs::exists(fs::path(file) += ".lock"));
    CHECK(test::ok(change_kubeconfig(file, add)));
  }
  SECTION("no change, no write") {
    std::ofstream(file) << "# a comment\na: 1\n";
    REQUIRE(test::ok(change_kubeconfig(file, [](Value&) { return false; })));
    CHECK(read(file) == "# a comment\na: 1\n");
  }
  std::size_t left = 0;
  for (const auto& entry : fs::directory_iterator(d.path)) {
    left += entry.path().extension() == ".lock" || entry.path().extension() == ".skiff-new";
  }
  CHECK(left == 0);
}

}  // namespace kubeconfig_file_test
