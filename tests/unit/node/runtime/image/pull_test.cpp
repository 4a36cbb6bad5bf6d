#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <fstream>

#include "image/digest.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/node/runtime/images.hpp"
#include "store_fixture.hpp"

namespace pull_test {

using namespace store_fixture;

namespace {

// A minimal registry with fault injection.
class FakeRegistry final : public http::Handler {
 public:
  explicit FakeRegistry(RealLoop& loop) : loop_(loop), server_(loop.env, *this, options()) {
    REQUIRE(server_.listen().has_value());
  }
  ~FakeRegistry() override { loop_.run(server_.stop(0s)); }
  std::string host() const { return fmt::format("localhost:{}", server_.port()); }
  std::string part_name() const {
    return sha256_hex(digest_of(parts.layer) + " " + host() + " ") + ".part";
  }

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    ++requests[request.path];
    while (request.path == "/v2/team/app/blobs/" + withheld) co_await loop_.clock.sleep_for(1ms);
    if (request.path.starts_with("/v2/team/two/")) request.path.replace(9, 3, "app");
    exchange.respond(answer(request));
    co_return;
  }

  TestImage parts;
  std::string credentials;  // Basic "user:pass" the token server wants; "" for none
  bool tokens = false;
  bool damaged = false;  // the layer's bytes are not what the digest says
  bool redirects = false;
  std::string withheld;  // the digest of a blob whose requests get no answer meanwhile
  bool oauth = false;    // the token server knows only POST
  int range_status = 206;
  int broken_blobs = 0;  // initial layer requests that get 503
  std::map<std::string, int> requests;
  std::vector<std::string> ranges;

 private:
  static http::ServerOptions options() {
    http::ServerOptions o;
    o.address = "127.0.0.1";
    return o;
  }
  static http::Response reject(int status, std::string body) {
    return http::Response::text(status, std::move(body));
  }
  http::Response answer(const http::Request& request) {
    const auto& path = request.path;
    if (path == "/token") return token(request);
    if (path == "/v2/") return reject(200, "{}");
    if (path == "/storage/layer") {
      CHECK(request.headers.get("Authorization").empty() == !tokens);
      return reject(200, parts.layer);
    }
    if (tokens && request.headers.get("Authorization") != "Bearer good") {
      auto r = reject(
          401, R"({"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]})");
      r.headers.add(
          "WWW-Authenticate",
          fmt::format(
              R"(Bearer realm="http://{}/token",service="fake",scope="repository:team/app:pull")",
              host()));
      return r;
    }
    if (path == "/v2/team/app/manifests/1") return reject(200, parts.index);
    if (path == "/v2/team/app/manifests/" + digest_of(parts.index)) return reject(200, parts.index);
    if (path == "/v2/team/app/manifests/" + digest_of(parts.manifest))
      return reject(200, parts.manifest);
    if (path == "/v2/team/app/blobs/" + digest_of(parts.config)) return reject(200, parts.config);
    if (path == "/v2/team/app/blobs/" + digest_of(parts.layer)) return blob(request);
    return reject(404, R"({"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]})");
  }
  http::Response token(const http::Request& request) {
    if (oauth) {
      const bool is_post = request.method == http::Method::post;
      return reject(is_post ? 200 : 405, R"({"access_token":"good","token":"other"})");
    }
    if (!credentials.empty() && request.headers.get("Authorization") != credentials)
      return reject(401, "");
    CHECK(request.query.get("scope") == "repository:team/app:pull");
    CHECK(request.query.get("service") == "fake");
    return reject(200, R"({"token":"good"})");
  }
  http::Response blob(const http::Request& request) {
    ranges.emplace_back(request.headers.get("Range"));
    if (broken_blobs > 0) {
      --broken_blobs;
      return reject(503, "later");
    }
    if (redirects) {
      auto r = reject(307, "");
      r.headers.add("Location", "/storage/layer");
      return r;
    }
    std::string bytes = parts.layer;
    if (damaged) bytes[600] = '!';
    if (const auto range = request.headers.get("Range"); range.starts_with("bytes=")) {
      const auto from = std::stoul(std::string(range.substr(6)));
      auto r = reject(range_status, bytes.substr(from));
      r.headers.add("Content-Range",
                    fmt::format("bytes {}-{}/{}", from, bytes.size() - 1, bytes.size()));
      return r;
    }
    return reject(200, bytes);
  }

  RealLoop& loop_;
  http::Server server_;
};

// A peer's response: the compressed layer, or garbage of the same size.
class PeerResponse final : public http::ResponseStream {
 public:
  PeerResponse(int fd, std::uint64_t offset, bool honest) : status_(offset == 0 ? 200 : 206) {
    bytes_.resize(static_cast<std::size_t>(::lseek(fd, 0, SEEK_END)) - offset);
    CHECK(::pread(fd, bytes_.data(), bytes_.size(), static_cast<off_t>(offset)) ==
          static_cast<ssize_t>(bytes_.size()));
    ::close(fd);
    if (!honest) bytes_.assign(bytes_.size(), 'x');
  }
  int status() const noexcept override { return status_; }
  const http::Headers& headers() const noexcept override { return headers_; }
  Task<Result<std::string>> read() override { co_return std::exchange(bytes_, ""); }
  Task<Result<std::string>> read_all(std::size_t) override { return read(); }
  std::unique_ptr<http::ByteStream> upgraded() override { return nullptr; }

 private:
  int status_;
  std::string bytes_;
  http::Headers headers_;
};

Task<Result<std::unique_ptr<http::ResponseStream>>> serve_from_peer(ImageStore* store,
                                                                    LayerDigests layer,
                                                                    std::uint64_t offset,
                                                                    bool honest) {
  const auto fd = co_await store->open_compressed(std::move(layer));
  if (!fd) co_return fd.error();
  std::unique_ptr<http::ResponseStream> response =
      std::make_unique<PeerResponse>(*fd, offset, honest);
  co_return std::move(response);
}

}  // namespace

TEST_CASE("pulling images") {
  RealLoop loop;
  FakeRegistry registry(loop);
  const Scratch dir;
  Store store(loop, dir.path);
  const std::string ref = registry.host() + "/team/app:1";

  SECTION("by tag, through an index") {
    const auto image = loop.run(store->pull(ref));
    REQUIRE(image.has_value());
    CHECK(image->tags == std::vector<std::string>{ref});
    CHECK(image->digests == std::vector<std::string>{registry.host() + "/team/app@" +
                                                     digest_of(registry.parts.index)});
    CHECK(fs::exists(image->layers[0] + "/hello"));
    CHECK(fs::is_empty(dir.path / "ingest"));
    CHECK(loop.run(store->resolve(image->digests[0]))->id == image->id);
    // Cached content is not fetched again.
    REQUIRE(loop.run(store->pull(ref)).has_value());
    CHECK(registry.ranges.size() == 1);
  }
  SECTION("by digest") {
    const std::string by = registry.host() + "/team/app@" + digest_of(registry.parts.manifest);
    const auto image = loop.run(store->pull(by));
    REQUIRE(image.has_value());
    CHECK(image->tags.empty());
    CHECK(loop.run(store->resolve(by)).has_value());
  }
  SECTION("by the default registry") {
    Store other(loop, dir.path / "other", registry.host());
    REQUIRE(loop.run(other->pull("team/app:1")).has_value());
    CHECK(loop.run(other->resolve("team/app:1")).has_value());
  }
  SECTION("the same at once is one pull") {
    auto both = [](ImageStore& s, std::string name, Executor ex) -> Task<int> {
      TaskGroup group(ex);
      int good = 0;
      auto one = [](ImageStore& s2, std::string n, int& g) -> Task<void> {
        auto image = co_await s2.pull(std::move(n));
        g += image.has_value() ? 1 : 0;
      };
      for (int i = 0; i < 5; ++i) group.spawn("pull", one(s, name, good));
      co_await group.join();
      co_return good;
    };
    CHECK(loop.run(both(store.store, ref, loop.io.get_executor())) == 5);
    CHECK(registry.ranges.size() == 1);
  }
  SECTION("a broken download is tried again, from where it was") {
    registry.broken_blobs = 1;
    const auto& layer = registry.parts.layer;
    write_file(dir.path / "ingest" / registry.part_name(), layer.substr(0, 700));
    REQUIRE(loop.run(store->pull(ref)).has_value());
    CHECK(registry.ranges == std::vector<std::string>{"bytes=700-", "bytes=700-"});
  }
  SECTION("a neighbour is asked before the registry") {
    REQUIRE(loop.run(store->pull(ref)).has_value());
    bool honest = true;
    std::vector<std::string> requested;
    const auto peers = [&](std::string image, LayerDigests layer, std::uint64_t offset) {
      requested.push_back(std::move(image));
      return serve_from_peer(&store.store, std::move(layer), offset, honest);
    };
    Store second(loop, dir.path / "second");
    second->set_peers(peers);
    REQUIRE(loop.run(second->pull(ref)).has_value());
    CHECK(requested == std::vector<std::string>{registry.host() + "/team/app"});
    CHECK(registry.ranges.size() == 1);
    // If the peer's layer is corrupt or missing, the pull falls back to the registry.
    honest = false;
    Store third(loop, dir.path / "third");
    third->set_peers(peers);
    REQUIRE(loop.run(third->pull(ref)).has_value());
    CHECK(registry.ranges.size() == 2);
    const LayerDigests layer{sha256_hex(registry.parts.layer), sha256_hex(registry.parts.layer)};
    REQUIRE(loop.run(store->remove(ref)).has_value());
    CHECK(loop.run(store->open_compressed(layer)).error().code == Code::not_found);
    CHECK(loop.run(store->open_compressed({"../../index.json", "x"})).error().code ==
          Code::not_found);
  }
  SECTION("a damaged layer is refused and leaves nothing") {
    registry.damaged = true;
    const auto image = loop.run(store->pull(ref));
    REQUIRE_FALSE(image.has_value());
    CHECK(image.error().message.find("is corrupt") != std::string::npos);
    CHECK(fs::is_empty(dir.path / "ingest"));
    CHECK(fs::is_empty(dir.path / "layers"));
    registry.damaged = false;
    CHECK(loop.run(store->pull(ref)).has_value());
  }
}

TEST_CASE("pulling from unusual registries") {
  RealLoop loop;
  FakeRegistry registry(loop);
  const Scratch dir;
  Store store(loop, dir.path);
  const std::string ref = registry.host() + "/team/app:1";

  SECTION("redirects are followed") {
    registry.redirects = true;
    CHECK(loop.run(store->pull(ref)).has_value());
  }
  SECTION("tokens, with the pull secret's credentials") {
    registry.tokens = true;
    registry.credentials = "Basic dXNlcjpwYXNz";
    const auto refused = loop.run(store->pull(ref));
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().code == Code::unauthorized);
    CHECK(refused.error().message.find("401 Unauthorized") != std::string::npos);
    Keyring wrong_then_right;
    wrong_then_right.add(registry.host() + "/team", {"user", "wrong", ""});
    CHECK(loop.run(store->pull(ref, wrong_then_right)).error().code == Code::unauthorized);
    wrong_then_right.add(registry.host(), {"user", "pass", ""});
    CHECK(loop.run(store->pull(ref, wrong_then_right)).has_value());
  }
  SECTION("a token server that knows only OAuth") {
    registry.tokens = registry.oauth = true;
    Keyring keys;
    keys.add(registry.host(), {"user", "pass", ""});
    CHECK(loop.run(store->pull(ref, keys)).has_value());
    CHECK(registry.requests["/token"] == 1);
  }
  SECTION("a range may come with status 200") {
    registry.range_status = 200;
    const auto& layer = registry.parts.layer;
    write_file(dir.path / "ingest" / registry.part_name(), layer.substr(0, 700));
    CHECK(loop.run(store->pull(ref)).has_value());
  }
  SECTION("anonymous tokens") {
    registry.tokens = true;
    CHECK(loop.run(store->pull(ref)).has_value());
  }
}

TEST_CASE("a layer of unknown size is downloaded only up to the limit") {
  RealLoop loop;
  FakeRegistry registry(loop);
  TestImage& parts = registry.parts;
  const std::string size = fmt::format(R"("size":{}}}])", parts.layer.size());
  parts.manifest.replace(parts.manifest.find(size), size.size(), R"("size":0}])");
  const Scratch dir;
  ImageOptions options = Store::options(dir.path, "");
  options.limits.layer_bytes = 100;
  ImageStore store(loop.env, options);
  REQUIRE(loop.run(store.open()).has_value());
  const auto image =
      loop.run(store.pull(registry.host() + "/team/app@" + digest_of(parts.manifest)));
  loop.run(store.stop());
  REQUIRE_FALSE(image.has_value());
  CHECK(image.error().message.ends_with("received more than the limit of 100 bytes"));
  CHECK(fs::is_empty(dir.path / "ingest"));
}

TEST_CASE("a registry that withholds a layer does not delay its pull from another") {
  RealLoop loop;
  FakeRegistry slow(loop), fast(loop);
  const Scratch dir;
  Store store(loop, dir.path);
  slow.withheld = digest_of(slow.parts.layer);
  const auto pull_slowly = [](ImageStore* images, std::string ref) -> Task<void> {
    CHECK((co_await images->pull(ref)).has_value());
  };
  const std::string layer = "/v2/team/app/blobs/" + digest_of(slow.parts.layer);
  TaskGroup group(loop.io.get_executor());
  group.spawn("slow pull", pull_slowly(&store.store, slow.host() + "/team/app:1"));
  while (slow.requests[layer] == 0) loop.run(loop.clock.sleep_for(1ms));
  CHECK(loop.run(store->pull(fast.host() + "/team/app:1")).has_value());
  CHECK(group.size() == 1);
  slow.withheld.clear();
  loop.run(group.join());
}

TEST_CASE("a pull whose layer or configuration is withheld") {
  RealLoop loop;
  FakeRegistry registry(loop);
  const Scratch dir;
  Store store(loop, dir.path);
  registry.withheld =
      digest_of(GENERATE(true, false) ? registry.parts.layer : registry.parts.config);
  const auto pull = [](ImageStore* images, std::string ref) -> Task<void> {
    (void)co_await images->pull(ref);
  };
  const std::string ref = registry.host() + "/team/app:1";
  TaskGroup group(loop.io.get_executor());
  group.spawn("slow pull", pull(&store.store, ref));
  while (registry.requests["/v2/team/app/blobs/" + registry.withheld] == 0)
    loop.run(loop.clock.sleep_for(1ms));
  SECTION("ends with its last caller") {
    loop.run(group.cancel_and_join());
    for (int i = 0; i < 20'000 && !store->pulls().empty(); ++i) loop.run(loop.clock.sleep_for(1ms));
    CHECK(store->pulls().empty());
  }
  SECTION("serves a caller who comes just after that") { loop.run(group.cancel_and_join()); }
  SECTION("does not hold up another repository") {
    CHECK(loop.run(store->pull(registry.host() + "/team/two:1")).has_value());
    CHECK(group.size() == 1);
  }
  registry.withheld.clear();
  CHECK(loop.run(store->pull(ref)).has_value());
  loop.run(group.join());
}

TEST_CASE("failed pulls use upstream's messages") {
  RealLoop loop;
  FakeRegistry registry(loop);
  const Scratch dir;
  Store store(loop, dir.path);
  struct Case {
    std::string ref;
    Code code;
    std::string words;
  };
  for (const auto& c : {
           Case{registry.host() + "/team/app:2", Code::not_found,
                registry.host() + "/team/app:2: not found"},
           Case{registry.host() + "/none:1", Code::not_found, "failed to resolve reference"},
           Case{"localhost:1/x:1", Code::unavailable, "connection refused"},
           Case{"UPPER", Code::invalid, "must be lowercase"},
           Case{"busybox", Code::not_found, "not present locally"},
       }) {
    CAPTURE(c.ref);
    const auto image = loop.run(store->pull(c.ref));
    REQUIRE_FALSE(image.has_value());
    CHECK(image.error().code == c.code);
    CAPTURE(image.error().message);
    CHECK(image.error().message.find(c.words) != std::string::npos);
  }
  CHECK(loop.run(store->list())->empty());
}

}  // namespace pull_test
