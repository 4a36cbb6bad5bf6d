#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>

#include "image/documents.hpp"
#include "image/index.hpp"
#include "image/registry.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/http/error_reasons.hpp"
#include "skiff/node/runtime/images.hpp"

namespace names_test {

using namespace skiff;
using namespace skiff::runtime;

namespace {
const std::string kHex(64, 'a');
}

TEST_CASE("image references") {
  struct Case {
    std::string text, registry, repository, tag, digest;
  };
  for (const auto& c : {
           Case{"busybox", "", "busybox", "latest", ""},
           Case{"busybox:1.36", "", "busybox", "1.36", ""},
           Case{"skiff/demo", "", "skiff/demo", "latest", ""},
           Case{"localhost/web", "localhost", "web", "latest", ""},
           Case{"localhost:5000/a/b_c/d-e.f:v1.0", "localhost:5000", "a/b_c/d-e.f", "v1.0", ""},
           Case{"registry.test/x", "registry.test", "x", "latest", ""},
           Case{"[::1]:5000/x:y", "[::1]:5000", "x", "y", ""},
           Case{"Registry/x", "Registry", "x", "latest", ""},
           Case{"busybox@sha256:" + kHex, "", "busybox", "", "sha256:" + kHex},
           Case{"h.test/x:1@sha256:" + kHex, "h.test", "x", "1", "sha256:" + kHex},
           Case{"a__b/c--d", "", "a__b/c--d", "latest", ""},
       }) {
    CAPTURE(c.text);
    const auto ref = ImageReference::parse(c.text);
    REQUIRE(ref.has_value());
    CHECK(ref->registry == c.registry);
    CHECK(ref->repository == c.repository);
    CHECK(ref->tag == c.tag);
    CHECK(ref->digest == c.digest);
  }
}

TEST_CASE("invalid image references") {
  for (const std::string text : {"",
                                 ":tag",
                                 "Busybox",
                                 "busybox:",
                                 "busybox:-x",
                                 "a//b",
                                 "a/",
                                 "/a",
                                 "a___b",
                                 "a..b",
                                 "-a",
                                 "a@sha256:123",
                                 "a@md5:00",
                                 "host.test:port/x",
                                 "a b",
                                 "a:tag:tag",
                                 "http://host.test/x",
                                 "x@",
                                 "_x",
                                 "[fe80::1%eth0]:5000/x"}) {
    CAPTURE(text);
    const auto ref = ImageReference::parse(text);
    REQUIRE_FALSE(ref.has_value());
    CHECK(ref.error().code == Code::invalid);
    CHECK(ref.error().message.starts_with("couldn't parse image reference \"" + text + "\""));
  }
  CHECK(ImageReference::parse("host.test/Upper").error().message.find("must be lowercase") !=
        std::string::npos);
  CHECK_FALSE(ImageReference::parse("a:" + std::string(129, 't')).has_value());
  CHECK_FALSE(ImageReference::parse(std::string(256, 'a')).has_value());
  CHECK(ImageReference::parse("host.test/" + std::string(255, 'a')).has_value());
  CHECK_FALSE(ImageReference::parse(kHex).has_value());
  CHECK(ImageReference::parse("a@sha384:" + std::string(96, 'a')).has_value());
}

TEST_CASE("short names find imported images") {
  ImageIndex index;
  const auto add = [&](char id, const char* tag) {
    ImageRecord r;
    r.id = "sha256:" + std::string(64, id);
    r.tags = {tag};
    index.add(r);
  };
  add('1', "busybox:latest");
  add('2', "hub.test/library/nginx:1");
  add('3', "hub.test/team/app:1");
  add('4', "other.test/tool:1");
  struct Case {
    std::string text, registry;
    char id;  // 0: not found
  };
  for (const auto& c : {
           Case{"busybox", "", '1'},
           Case{"busybox:latest", "", '1'},
           Case{"docker.io/busybox", "", '1'},
           Case{"library/busybox", "", '1'},
           Case{"busybox:1", "", 0},
           Case{"hub.test/library/busybox", "", '1'},
           Case{"nginx:1", "", '2'},
           Case{"team/app:1", "", 0},
           Case{"team/app:1", "hub.test", '3'},
           Case{"tool:1", "", 0},
           Case{"tool:1", "other.test", '4'},
           Case{"sha256:" + std::string(64, '3'), "", '3'},
           Case{"333333", "", '3'},
           Case{"33333", "", 0},
           Case{"not a name", "", 0},
       }) {
    CAPTURE(c.text, c.registry);
    const auto* found = index.find(c.text, c.registry);
    CHECK((found == nullptr ? 0 : found->id.back()) == c.id);
  }
}

TEST_CASE("the index survives being written and read") {
  ImageIndex index;
  ImageRecord r;
  r.id = "sha256:" + kHex;
  r.tags = {"a:1", "b:2"};
  r.digests = {"a@sha256:" + kHex};
  r.layers = {std::string(64, 'b'), std::string(64, 'c')};
  r.manifest = kHex;
  r.config.entrypoint = {"/bin/sh", "-c"};
  r.config.env = {"A=1"};
  r.config.user = "1000:1000";
  index.add(r);
  index.layers[std::string(64, 'b')] = 5;
  index.layers[std::string(64, 'c')] = 7;
  const auto again = ImageIndex::parse(index.encode());
  REQUIRE(again.has_value());
  const auto* found = again->find("b:2", "");
  REQUIRE(found != nullptr);
  CHECK(found->layers == r.layers);
  CHECK(found->config.entrypoint == r.config.entrypoint);
  CHECK(found->manifest == kHex);
  CHECK(again->layers.at(std::string(64, 'c')) == 7);
  CHECK_FALSE(ImageIndex::parse("{\"version\":2}").has_value());
  CHECK_FALSE(ImageIndex::parse("{").has_value());
}

TEST_CASE("a tag's origin decides what moves it, under either spelling") {
  using enum TagOrigin;
  struct Case {
    TagOrigin first, second;
    char holder;
    TagOrigin result;
  };
  for (const Case& c : {Case{loaded, pulled, 'a', loaded}, Case{loaded, host, 'a', loaded},
                        Case{loaded, chosen, 'b', chosen}, Case{loaded, loaded, 'b', loaded},
                        Case{chosen, host, 'a', chosen}, Case{chosen, pulled, 'b', chosen},
                        Case{host, host, 'b', host}, Case{host, pulled, 'b', pulled},
                        Case{pulled, host, 'b', host}, Case{pulled, loaded, 'b', loaded}}) {
    CAPTURE(c.first, c.second);
    ImageIndex index;
    index.add({.id = "sha256:a", .tags = {"web:1"}}, c.first, "docker.io");
    index = ImageIndex::parse(index.encode()).value();
    index.add({.id = "sha256:b", .tags = {"docker.io/library/web:1"}}, c.second, "docker.io");
    for (const char* name : {"web:1", "docker.io/library/web:1"}) {
      CHECK(index.find(name, "docker.io")->id.back() == c.holder);
      CHECK(index.find(name, "docker.io")->origin_of(name, "docker.io") == c.result);
    }
  }
}

TEST_CASE("the tags in an index without origins are pulled or loaded") {
  const auto index = ImageIndex::parse(R"({"version": 1, "layers": {}, "images": [{"id": "sha256:a",
      "tags": ["r.test/web:1", "mine:1"], "digests": ["r.test/web@sha256:1"]}]})");
  REQUIRE(index.has_value());
  CHECK_FALSE(index->records_origins);
  CHECK(index->images.at("sha256:a").origin_of("r.test/web:1", "") == TagOrigin::pulled);
  CHECK(index->images.at("sha256:a").origin_of("mine:1", "") == TagOrigin::loaded);
}

TEST_CASE("a tag names one image, and layers are removed with their last image") {
  ImageIndex index;
  ImageRecord a, b;
  a.id = "sha256:" + std::string(64, 'a');
  a.tags = {"web:1"};
  a.layers = {"base", "a"};
  b.id = "sha256:" + std::string(64, 'b');
  b.tags = {"web:1"};
  b.layers = {"base", "b"};
  index.layers = {{"base", 1}, {"a", 1}, {"b", 1}};
  index.add(a);
  index.add(b);
  CHECK(index.images.at(a.id).tags.empty());
  CHECK(index.find("web:1", "")->id == b.id);
  CHECK(index.drop_unused_layers({}).empty());
  index.images.erase(a.id);
  CHECK(index.drop_unused_layers({"a"}).empty());  // still referenced
  CHECK(index.drop_unused_layers({}) == std::vector<std::string>{"a"});
}

TEST_CASE("credentials by registry, the most specific first") {
  Keyring keyring;
  // "user:pass" and "team:secret" in base64.
  REQUIRE(keyring
              .add_docker_config_json(R"({"auths": {
      "https://hub.test/v2/": {"auth": "dXNlcjpwYXNz"},
      "hub.test/team": {"username": "team", "password": "secret"},
      "localhost:5000": {"identitytoken": "t"}}})")
              .has_value());
  const auto names = [&](const char* ref) {
    std::string out;
    for (const auto& a : keyring.find(*ImageReference::parse(ref))) out += a.username + " ";
    return out;
  };
  CHECK(names("hub.test/x") == "user ");
  CHECK(names("hub.test/team/app") == "team user ");
  CHECK(names("hub.test/teams/app") == "team user ");  // as upstream: paths match by prefix
  keyring.add("*.test:80/a", {"any", "", ""});
  CHECK(names("hub.test:80/a/b") == "any ");
  CHECK(names("hub.test/a/b") == "user ");
  CHECK(names("x.hub.test:80/a").empty());
  CHECK(names("hub.test.evil/x").empty());
  CHECK(keyring.find(*ImageReference::parse("localhost:5000/x")).front().identity_token == "t");
  CHECK(keyring.fingerprint() != Keyring().fingerprint());

  Keyring bad;
  CHECK(bad.add_docker_config_json(R"({"auths": {"h": {"auth": "!!"}}})").error().code ==
        Code::invalid);
  CHECK(bad.add_docker_config_json("not json").error().code == Code::bad_request);
  CHECK(bad.add_docker_cfg("[]").error().code == Code::invalid);
}

TEST_CASE("registry authentication challenges") {
  const auto c = parse_challenge(
      R"(Bearer realm="https://auth.test/token",service="registry.test",scope="repository:a/b:pull,push")");
  REQUIRE(c.has_value());
  CHECK(c->scheme == "bearer");
  CHECK(c->get("realm") == "https://auth.test/token");
  CHECK(c->get("scope") == "repository:a/b:pull,push");
  CHECK(parse_challenge("Basic realm=x")->get("realm") == "x");
  CHECK(parse_challenge("Basic")->scheme == "basic");
  CHECK_FALSE(parse_challenge("").has_value());
  CHECK(parse_challenge("Bearer realm=\"unclosed")->get("realm") == "unclosed");
}

TEST_CASE("local registries") {
  for (const char* host :
       {"localhost", "localhost:5000", "127.0.0.1:5000", "[::1]:5000", "a.localhost"}) {
    CAPTURE(host);
    CHECK(is_loopback_registry(host));
  }
  for (const char* host : {"registry.test", "localhost.test", "127.evil.test", "10.0.0.1:5000"}) {
    CAPTURE(host);
    CHECK_FALSE(is_loopback_registry(host));
  }
}

TEST_CASE("connection failures use upstream's messages") {
  const std::string url = "https://hub.test/v2/x/manifests/1";
  CHECK(request_error(errno_error(ECONNREFUSED, "hub.test"), "Get", url)
            .message.ends_with("connect: connection refused"));
  CHECK(request_error(make_error(Code::unavailable, http::kNoSuchHost, "no address"), "Get", url)
            .message.ends_with("lookup hub.test: no such host"));
  CHECK(request_error({Code::timeout, "refused.test: timed out"}, "Get", url)
            .message.ends_with("timed out"));
  const std::string signed_url = "https://cdn.test/blob?sig=secret";
  CHECK(
      request_error({Code::timeout, "GET " + signed_url + ": timed out"}, "Get", signed_url)
          .message ==
      "failed to do request: Get \"https://cdn.test/blob\": GET https://cdn.test/blob: timed out");
  CHECK(request_error({Code::timeout, "it took too long"}, "Get", url)
            .message.ends_with("it took too long"));
}

TEST_CASE("registries.yaml: mirrors, credentials, certificates") {
  ImageOptions options;
  const auto read = read_registries(R"yaml(
mirrors:
  docker.io:
    endpoint: ["https://mirror.test:5000/v2/", "http://second.test"]
    rewrite:
      "^library/(.*)": "hub/$1"
configs:
  "mirror.test:5000":
    auth: {username: me, password: secret}
    tls: {ca_file: /etc/ca.pem, insecure_skip_verify: true}
)yaml",
                                    options);
  REQUIRE(read.has_value());
  const auto& mirrors = options.mirrors.at("docker.io");
  REQUIRE(mirrors.size() == 2);
  CHECK(mirrors[0].url == "https://mirror.test:5000");
  CHECK(mirrors[0].repository("library/nginx") == "hub/nginx");
  CHECK(mirrors[0].repository("team/app") == "team/app");
  CHECK(options.registries.at("mirror.test:5000").skip_tls_verify);
  CHECK(options.registries.at("mirror.test:5000").ca_file == "/etc/ca.pem");
  const auto there = ImageReference::parse("mirror.test:5000/hub/nginx").value();
  CHECK(options.keyring.find(there).at(0).username == "me");
  for (const char* bad : {"mirrors: {a: {endpoint: [ftp://x]}}",
                          "mirrors: {a: {endpoint: ['https://x'], rewrite: {'(a)': '$2'}}}",
                          "mirrors: {a: {endpoint: ['https://x'], rewrite: {'(': x}}}", "{"}) {
    INFO(bad);
    CHECK_FALSE(read_registries(bad, options).has_value());
  }
}

TEST_CASE("platform selection for multi-platform images") {
  const auto platform = [](const char* name, const char* architecture, const char* variant) {
    Descriptor d;
    d.digest = name;
    d.os = "linux";
    d.architecture = architecture;
    d.variant = variant;
    return d;
  };
  const std::vector<Descriptor> all{
      platform("v3", "amd64", "v3"),  platform("plain", "amd64", ""),   platform("pi", "arm", "v7"),
      platform("new", "arm64", "v9"), platform("usual", "arm64", "v8"), platform("z", "s390x", "")};
  CHECK(choose_platform(all, "amd64")->digest == "plain");
  CHECK(choose_platform(all, "arm64")->digest == "usual");
  CHECK(choose_platform({all[0]}, "amd64") == nullptr);
  CHECK(choose_platform({all[0], platform("old", "386", "")}, "amd64")->digest == "old");
  CHECK(choose_platform({all[3], platform("8.0", "arm64", "v8.0")}, "arm64")->digest == "8.0");
  const Descriptor anywhere{.digest = "anywhere"};
  CHECK(choose_platform({anywhere, all[1]}, "amd64")->digest == "plain");
  CHECK(choose_platform({all[2], anywhere}, "amd64")->digest == "anywhere");
  CHECK(choose_platform(all, "riscv64") == nullptr);
  for (const char* newest : {"v7", ""}) {
    const std::vector<Descriptor> arm{platform("5", "arm", "v5"), platform("7", "arm", newest),
                                      platform("6", "arm", "v6")};
    CHECK(choose_platform(arm, "arm64")->digest == "7");
    CHECK(choose_platform(arm, "arm")->digest == "7");
  }
  const std::vector<Descriptor> no_v7{platform("8", "arm", "v8"), platform("6", "arm", "6")};
  CHECK(choose_platform(no_v7, "arm")->digest == "6");
  CHECK(choose_platform(no_v7, "arm64")->digest == "8");
  CHECK(choose_platform({no_v7[0], all[4]}, "arm") == nullptr);
}

TEST_CASE("a manifest's layers do not include its other content") {
  const auto entry = [](const char* type) {
    return std::string(R"({"mediaType": ")") + type + R"(", "digest": "sha256:)" + kHex + "\"}";
  };
  const auto manifest = parse_manifest("{\"config\": " + entry("") + ", \"layers\": [" +
                                       entry("application/vnd.in-toto+json") + ", " +
                                       entry("application/vnd.oci.image.layer.v1.tar+zstd") + "]}");
  REQUIRE(manifest.has_value());
  CHECK(manifest->layers.size() == 1);
}

TEST_CASE("pull secrets may have an API prefix, capitalized names and wrapped base64") {
  Keyring keys;
  REQUIRE(
      keys.add_docker_cfg(R"({"https://r.test/v2/team": {"Auth": "YW5u\nOnB3"}})", "").has_value());
  CHECK(keys.find(*ImageReference::parse("r.test/team/app")).at(0).password == "pw");
}

TEST_CASE("an image's labels may be large, but not the settings that the store keeps") {
  const auto with = [](const std::string& setting, std::size_t bytes) {
    const std::string text = '"' + std::string(bytes, 'x') + '"';
    return parse_config(fmt::format(fmt::runtime(R"({{"config": {{)" + setting + "}}}}"), text));
  };
  CHECK(with(R"("Labels": {{"a": {}}})", 2'000'000).has_value());
  CHECK(with(R"("Env": [{}])", 100'000).has_value());
  CHECK(with(R"("env": [{}])", 300'000).error().message.ends_with(R"(too large at "env")"));
  CHECK(!with(R"("User": {})", 5000).has_value());
}

TEST_CASE("the index refuses a large configuration once it has many, but never a small one") {
  ImageIndex index;
  ImageRecord large;
  large.config.env = {"A=" + std::string(200'000, '\1')};  // six times that as JSON
  for (int i = 0; i < 55; ++i) {  // 1/64 of the 4 GiB of a process without a MemoryMonitor
    large.id = fmt::to_string(i);
    index.add(large);
  }
  CHECK(index.check_room(large).has_value());
  large.id = "new";
  CHECK(!index.check_room(large).has_value());
  large.config.env = {"A=1"};
  CHECK(index.check_room(large).has_value());
}

TEST_CASE("a namespace cannot take the room for large configurations from others") {
  const MemoryMonitor memory([] { return std::size_t{64} << 20U; });  // for 10 of these
  ImageIndex index;
  const auto fill = [&](const std::string& ns) {
    ImageRecord large{.pulled_for = ns};
    large.config.env = {"A=" + std::string(100'000, 'x')};
    for (int count = 0;; ++count) {
      large.id = fmt::format("{}{}", ns, count);
      if (!index.check_room(large)) return count;
      index.add(large);
    }
  };
  CHECK(fill("a") == 10);
  index = ImageIndex::parse(index.encode()).value();
  CHECK(index.images.at("a0").pulled_for == "a");
  CHECK(fill("b") == 5);
  CHECK(fill("c") == 3);
}

}  // namespace names_test
