#include "admission/webhook_credentials.hpp"

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "unit/controlplane/apiserver/cluster.hpp"

namespace skiff::test::webhook_credentials_test {
namespace {

struct KubeconfigDirectory {
  KubeconfigDirectory() { REQUIRE(::mkdtemp(path.data()) != nullptr); }
  ~KubeconfigDirectory() { std::filesystem::remove_all(path); }

  void write(const std::string& name, std::string_view text) const {
    REQUIRE(files::write_private(path + "/" + name, text).has_value());
  }
  client::KubeconfigUsers load(std::string_view text) const {
    write("config", text);
    return client::KubeconfigUsers::load(path + "/config").value();
  }

  std::string path = std::filesystem::temp_directory_path() / "skiff-XXXXXX";
};

}  // namespace

TEST_CASE("webhook credentials are chosen by name") {
  struct Row {
    const char* users;
    const char* authority;
    const char* chosen;
  };
  const Row rows[] = {
      {"a.b.svc *.b.svc:443 a.b.svc:443", "a.b.svc:443", "a.b.svc:443"},
      {"a.b.svc *.svc:443 *.b.svc:443", "a.b.svc", "*.b.svc:443"},
      {"* *.b.svc a.b.svc", "a.b.svc:443", "a.b.svc"},
      {"* *.svc *.a.b.svc", "a.b.svc:443", "*.svc"},
      {"a.b.svc *.svc a.b.svc:443", "a.b.svc:8443", "none"},
      {"*.b.svc", "ab.svc:443", "none"},
      {"::1", "[::1]", "::1"},
      {"current *", "a.test", "*"},
      {"other current", "a.test", "current"},
  };
  const KubeconfigDirectory directory;
  for (const Row& row : rows) {
    INFO(row.users << " for " << row.authority);
    std::string text =
        "current-context: c\ncontexts: [{name: c, context: {user: current}}]\nusers:\n";
    for (const std::string_view name : split(row.users, ' '))
      text += fmt::format("- name: '{}'\n", name);
    CHECK(apiserver::webhook_user(directory.load(text), row.authority).value_or("none") ==
          row.chosen);
  }
}

TEST_CASE("webhook credentials follow their files") {
  Cluster c;
  const KubeconfigDirectory directory;
  directory.write("token", "first");
  const auto users = std::make_shared<const client::KubeconfigUsers>(
      directory.load("users: [{name: '*', user: {tokenFile: token}}]"));
  apiserver::WebhookCredentials credentials(c.env(), users);
  const auto header = [&] {
    return c.run(credentials.for_webhook("a.test")).value().authorization;
  };
  CHECK(header() == "Bearer first");
  directory.write("token", "second");
  CHECK(header() == "Bearer first");
  c.advance(1min);
  CHECK(header() == "Bearer second");
  std::filesystem::remove(directory.path + "/token");
  c.advance(1min);
  CHECK(header() == "Bearer second");
}

}  // namespace skiff::test::webhook_credentials_test
