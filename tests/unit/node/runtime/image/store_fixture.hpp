// An image store on a real disk.
#pragma once

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "fixture.hpp"
#include "image/digest.hpp"
#include "skiff/node/runtime/images.hpp"

namespace store_fixture {

using namespace skiff;
using namespace skiff::runtime;
namespace fs = std::filesystem;

// An event loop with a real clock and real I/O.
struct RealLoop {
  asio::io_context io;
  RealClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{2};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};

  template <class T>
  T run(Task<T> task) {
    std::optional<T> result;
    std::exception_ptr error;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr e, T value) {
      error = e;
      result.emplace(std::move(value));
    });
    io.restart();
    while (!result) io.run_one();
    if (error) std::rethrow_exception(error);
    return std::move(*result);
  }
  void run(Task<void> task) {
    auto wrap = [](Task<void> t) -> Task<bool> {
      co_await std::move(t);
      co_return true;
    };
    run(wrap(std::move(task)));
  }
};

struct Store {
  RealLoop& loop;
  ImageStore store;
  Store(RealLoop& w, const fs::path& root, std::string registry = "")
      : loop(w), store(w.env, options(root, std::move(registry))) {
    REQUIRE(loop.run(store.open()).has_value());
  }
  Store(const Store&) = delete;
  Store& operator=(const Store&) = delete;
  ~Store() { loop.run(store.stop()); }
  static ImageOptions options(const fs::path& root, std::string registry) {
    ImageOptions o;
    o.root = root.string();
    o.default_registry = std::move(registry);
    o.architecture = "amd64";
    o.compressed_min_free_percent = 0;
    o.confine_unpacking = false;
    return o;
  }
  ImageStore* operator->() { return &store; }
};

inline void write_file(const fs::path& path, const std::string& text) {
  std::ofstream(path, std::ios::binary) << text;
}

inline std::string digest_of(const std::string& content) { return "sha256:" + sha256_hex(content); }

inline std::string config_of(const std::vector<std::string>& layers) {
  std::string ids;
  for (const auto& l : layers) ids += (ids.empty() ? "\"" : ",\"") + digest_of(l) + "\"";
  return R"({"architecture":"amd64","os":"linux","config":{"Entrypoint":["/bin/app"],"Cmd":["run"],)"
         R"("Env":["A=1"],"WorkingDir":"/w","User":"7:8","StopSignal":"SIGINT","ExposedPorts":{"80/tcp":{}}},)"
         R"("rootfs":{"type":"layers","diff_ids":[)" +
         ids + "]}}";
}

struct TestImage {
  std::string layer = tar_of({{"hello", 'f', "world"}});
  std::string config = config_of({layer});
  std::string manifest = fmt::format(
      R"({{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{{"digest":"{}","size":{}}},"layers":[{{"mediaType":"application/vnd.oci.image.layer.v1.tar","digest":"{}","size":{}}}]}})",
      digest_of(config), config.size(), digest_of(layer), layer.size());
  std::string index = fmt::format(
      R"({{"schemaVersion":2,"manifests":[{{"digest":"{0}","size":1,"platform":{{"os":"linux","architecture":"s390x"}}}},{{"digest":"{1}","size":{2},"platform":{{"os":"linux","architecture":"amd64"}}}}]}})",
      digest_of("nothing"), digest_of(manifest), manifest.size());
};

}  // namespace store_fixture
