#include "images/credential_providers.hpp"

#include <stdlib.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "support/fake_client.hpp"
#include "support/loop.hpp"
#include "unit/node/kubelet/builders.hpp"

namespace credential_providers_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

struct Directory {
  Directory() { REQUIRE(::mkdtemp(path.data()) != nullptr); }
  ~Directory() { std::filesystem::remove_all(path); }
  std::string path = "/tmp/skiff-credentials-XXXXXX";

  void write(const std::string& name, const std::string& text) const {
    std::ofstream(path + "/" + name) << text;
    std::filesystem::permissions(path + "/" + name, std::filesystem::perms(0755));
  }
  std::size_t calls() const {
    std::error_code ec;
    const auto size = std::filesystem::file_size(path + "/calls", ec);
    return ec ? 0 : size;
  }
};

constexpr const char* kConfig = R"(
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
- name: login
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  matchImages: ["*.images.test", "images.test:5000/team"]
  defaultCacheDuration: 10m
  args: [a, b]
  env: [{name: WORD, value: open}]
)";

// Counts its calls; the user name echoes its input.
constexpr const char* kPlugin = R"sh(#!/bin/sh
cd "$(dirname "$0")"
printf . >> calls
image=$(sed 's/.*"image":"\([^"]*\)".*/\1/')
echo '{"kind":"CredentialProviderResponse","apiVersion":"credentialprovider.kubelet.k8s.io/v1",
  "cacheKeyType":"Registry","auth":{
  "*.images.test" : { "username" : "'$1$2-$image'", "password" : "'$WORD'" }
}
}'
)sh";

}  // namespace

TEST_CASE("credential providers are called for matching images and cached") {
  const Directory directory;
  directory.write("login", kPlugin);
  directory.write("config.yaml", kConfig);
  auto read = read_credential_providers(directory.path, directory.path);
  REQUIRE(read.has_value());

  skiff::test::Loop loop;
  skiff::test::FakeClient api(loop.env);
  skiff::test::Tasks tasks(loop);
  CredentialProviders providers(loop.env, api, std::move(*read));
  const api::ObjectPtr pod = api::Object::make(builders::pod("{}"));
  const auto user_of = [&](const std::string& image) {
    std::string user = "nobody";
    bool done = false;
    auto ask = [&]() -> Task<void> {
      const runtime::Keyring keys = co_await providers.credentials(PodPtr(pod), image);
      const auto found = keys.find(*runtime::ImageReference::parse(image));
      if (!found.empty()) user = found.front().username + "/" + found.front().password;
      done = true;
    };
    tasks.group.spawn("ask", ask());
    while (!done) loop.run();  // the plugin runs on its own thread
    return user;
  };
  CHECK(user_of("eu.images.test/web") == "ab-eu.images.test/web/open");
  CHECK(user_of("eu.images.test/other") == "ab-eu.images.test/web/open");
  CHECK(directory.calls() == 1);
  CHECK(user_of("images.test/web") == "nobody");
  CHECK(user_of("docker.io/library/nginx") == "nobody");
  CHECK(directory.calls() == 1);
  CHECK(user_of("us.images.test/web") == "ab-us.images.test/web/open");
  loop.run(11min);
  CHECK(user_of("us.images.test/web") == "ab-us.images.test/web/open");
  CHECK(directory.calls() == 3);
}

TEST_CASE("an invalid CredentialProviderConfig is reported by field") {
  const std::pair<const char*, const char*> rows[] = {
      {"name: login", "name: ../login"},
      {"name: login", "name: none"},
      {"credentialprovider.kubelet.k8s.io/v1", "credentialprovider.kubelet.k8s.io/v7"},
      {"defaultCacheDuration: 10m", "defaultCacheDuration: soon"},
      {"defaultCacheDuration: 10m", "unheardOf: 10m"},
      {"matchImages", "args2"},
      {"kind: CredentialProviderConfig", "kind: Pod"},
      {"args: [a, b]", "tokenAttributes: {serviceAccountTokenAudience: x}"},
  };
  for (const auto& [from, to] : rows) {
    INFO(to);
    const Directory directory;
    directory.write("login", kPlugin);
    std::string text = kConfig;
    text.replace(text.find(from), std::string_view(from).size(), to);
    directory.write("config.yaml", text);
    const auto read = read_credential_providers(directory.path + "/config.yaml", directory.path);
    REQUIRE_FALSE(read.has_value());
    CHECK(read.error().message.find("config.yaml") != std::string::npos);
  }
}

}  // namespace credential_providers_test
