#include "common/plugin_watcher.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>

#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/message.hpp"
#include "support/loop.hpp"

namespace plugin_watcher_test {

using namespace skiff;

TEST_CASE("a plugin that misses its registration status is registered again, with back-off") {
  skiff::test::Loop loop;
  std::string directory = "/tmp/skiff-plugins-XXXXXX";
  REQUIRE(::mkdtemp(directory.data()) != nullptr);
  bool answers = false;
  int added = 0, removed = 0;
  std::map<std::string, grpc::Server::Method> methods;
  const std::string service = "/pluginregistration.Registration/";
  methods[service + "GetInfo"] = [](std::string) -> Task<Result<std::string>> {
    co_return grpc::encode(grpc::StringValue{"TestPlugin"});
  };
  methods[service + "NotifyRegistrationStatus"] = [&](std::string) -> Task<Result<std::string>> {
    if (!answers) co_return unavailable("busy");
    co_return std::string();
  };
  grpc::Server server(loop.env, std::move(methods));
  REQUIRE(server.listen(directory + "/plugin.sock").has_value());
  std::map<std::string, kubelet::PluginWatcher::Handler> handlers;
  handlers["TestPlugin"].added = [&](kubelet::Plugin) -> Task<Result<void>> {
    ++added;
    co_return Result<void>();
  };
  handlers["TestPlugin"].removed = [&](kubelet::Plugin) -> Task<void> {
    ++removed;
    co_return;
  };
  kubelet::PluginWatcher watcher(loop.env, directory, std::move(handlers));
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("watch", watcher.run());
  loop.run(3min);
  CHECK(added == 9);  // the last after 128 s
  CHECK(removed == 9);
  answers = true;
  loop.run(10min);
  CHECK(added == 10);
  CHECK(removed == 9);
  tasks.group.spawn("stop", server.stop());
  loop.run();
  std::filesystem::remove_all(directory);
}

}  // namespace plugin_watcher_test
