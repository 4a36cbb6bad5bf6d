#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "image/digest.hpp"
#include "image/disk.hpp"
#include "image/index.hpp"
#include "skiff/node/runtime/images.hpp"
#include "store_fixture.hpp"

namespace store_test {

using namespace store_fixture;

namespace {

std::string docker_archive(const std::vector<std::string>& layers, const std::string& tag) {
  const std::string config = config_of(layers);
  std::vector<Entry> entries;
  std::string names;
  for (std::size_t i = 0; i < layers.size(); ++i) {
    const std::string name = fmt::format("l{}/layer.tar", i);
    entries.push_back({name, 'f', layers[i]});
    names += (names.empty() ? "\"" : ",\"") + name + "\"";
  }
  entries.push_back({"conf.json", 'f', config});
  entries.push_back(
      {"manifest.json", 'f',
       fmt::format(R"([{{"Config":"conf.json","RepoTags":["{}"],"Layers":[{}]}}])", tag, names)});
  return tar_of(entries);
}

}  // namespace

TEST_CASE("images from docker archives") {
  RealLoop loop;
  const Scratch dir;
  const std::string base = tar_of({{"etc/name", 'f', "base"}}), top = tar_of({{"app", 'f', "1"}});
  write_file(dir.path / "a.tar", docker_archive({base, top}, "web:1"));
  write_file(dir.path / "b.tar", docker_archive({base}, "localhost:5000/base:2"));
  {
    Store store(loop, dir.path / "images");
    const auto imported = loop.run(store->import_archive((dir.path / "a.tar").string()));
    REQUIRE(imported.has_value());
    REQUIRE(imported->size() == 1);
    REQUIRE(
        loop.run(store->import_archive((dir.path / "b.tar").string(), "renamed:3")).has_value());
  }
  // A new process finds them.
  Store store(loop, dir.path / "images");
  const auto image = loop.run(store->resolve("web:1"));
  REQUIRE(image.has_value());
  CHECK(image->config.entrypoint == std::vector<std::string>{"/bin/app"});
  CHECK(image->config.cmd == std::vector<std::string>{"run"});
  CHECK(image->config.working_dir == "/w");
  CHECK(image->config.user == "7:8");
  CHECK(image->config.stop_signal == "SIGINT");
  CHECK(image->id == digest_of(config_of({base, top})));
  CHECK(image->size == 5);
  REQUIRE(image->layers.size() == 2);
  CHECK(fs::exists(image->layers[0] + "/etc/name"));
  CHECK(fs::exists(image->layers[1] + "/app"));
  CHECK(loop.run(store->resolve("web:2")).error().code == Code::not_found);
  CHECK(loop.run(store->resolve("localhost:5000/base:2")).error().code == Code::not_found);
  REQUIRE(loop.run(store->resolve("renamed:3")).has_value());
  CHECK(loop.run(store->list())->size() == 2);

  // The shared layer stays until its last image goes.
  REQUIRE(loop.run(store->tag("web:1", "web:again")).has_value());
  REQUIRE(loop.run(store->remove("web:1")).has_value());
  CHECK(loop.run(store->resolve("web:again")).has_value());
  REQUIRE(loop.run(store->remove("web:again")).has_value());
  CHECK(fs::exists(image->layers[0]));
  CHECK_FALSE(fs::exists(image->layers[1]));
  store->set_in_use([](const std::string&) { return true; });
  CHECK(loop.run(store->remove("renamed:3")).error().code == Code::conflict);
  store->set_in_use({});
  REQUIRE(loop.run(store->remove("renamed:3")).has_value());
  CHECK_FALSE(fs::exists(image->layers[0]));
  CHECK(store->used_bytes() == 0);
}

TEST_CASE("images from compressed OCI layouts through a pipe") {
  RealLoop loop;
  const Scratch dir;
  const TestImage parts;
  const std::string index = fmt::format(
      R"({{"schemaVersion":2,"manifests":[{{"digest":"{}","size":{},"annotations":{{"org.opencontainers.image.ref.name":"latest","io.containerd.image.name":"hub.test/team/app:1"}}}}]}})",
      digest_of(parts.manifest), parts.manifest.size());
  const std::string archive =
      tar_of({{"oci-layout", 'f', "{\"imageLayoutVersion\":\"1.0.0\"}"},
              {"blobs/sha256/" + sha256_hex(parts.layer), 'f', parts.layer},
              {"blobs/sha256/" + sha256_hex(parts.config), 'f', parts.config},
              {"blobs/sha256/" + sha256_hex(parts.manifest), 'f', parts.manifest},
              {"index.json", 'f', index}},
             true);
  int ends[2];
  REQUIRE(::pipe(ends) == 0);
  std::thread writer([&] {
    CHECK(::write(ends[1], archive.data(), archive.size()) == static_cast<ssize_t>(archive.size()));
    ::close(ends[1]);
  });
  Store store(loop, dir.path);
  const auto images = loop.run(store->import_archive(fmt::format("/proc/self/fd/{}", ends[0])));
  writer.join();
  ::close(ends[0]);
  REQUIRE(images.has_value());
  CHECK(images->front().tags == std::vector<std::string>{"hub.test/team/app:1"});
  CHECK(fs::exists(images->front().layers[0] + "/hello"));
}

TEST_CASE("archives that are not images") {
  RealLoop loop;
  const Scratch dir;
  Store store(loop, dir.path / "images");
  const std::string layer = tar_of({{"a", 'f', "x"}}), other = tar_of({{"b", 'f', "y"}});
  struct Case {
    const char* what;
    std::string bytes;
  };
  for (const auto& c : {
           Case{"nothing", ""},
           Case{"text", "this is not an archive"},
           Case{"other tar", tar_of({{"a", 'f', "x"}})},
           Case{"no such config", tar_of({{"manifest.json", 'f', R"([{"Config":"x.json"}])"}})},
           Case{"no such layer",
                tar_of({{"c.json", 'f', config_of({layer})},
                        {"manifest.json", 'f', R"([{"Config":"c.json","Layers":["l.tar"]}])"}})},
           Case{"another layer",
                tar_of({{"c.json", 'f', config_of({layer})},
                        {"l.tar", 'f', other},
                        {"manifest.json", 'f', R"([{"Config":"c.json","Layers":["l.tar"]}])"}})},
           Case{"cut short", docker_archive({layer}, "x:1").substr(0, 2000)},
       }) {
    CAPTURE(c.what);
    write_file(dir.path / "x.tar", c.bytes);
    const auto result = loop.run(store->import_archive((dir.path / "x.tar").string()));
    REQUIRE_FALSE(result.has_value());
    CHECK(result.error().code == Code::invalid);
    CHECK(loop.run(store->list())->empty());
    CHECK(fs::is_empty(dir.path / "images/ingest"));
  }
  CHECK(loop.run(store->import_archive("/does/not/exist")).error().code == Code::not_found);
}

TEST_CASE("leftovers of a crash are removed") {
  RealLoop loop;
  const Scratch dir;
  { const Store store(loop, dir.path); }
  fs::create_directories(dir.path / "layers/stray/deep");
  fs::create_directories(dir.path / "ingest/unpack-1-1");
  write_file(dir.path / "ingest/abc.part", "half");
  { const Store store(loop, dir.path); }  // stop() waits for the sweep
  CHECK_FALSE(fs::exists(dir.path / "layers/stray"));
  CHECK_FALSE(fs::exists(dir.path / "ingest/unpack-1-1"));
  CHECK(fs::exists(dir.path / "ingest/abc.part"));  // a later pull resumes it
}

TEST_CASE("an image of Podman is also imported under its short name") {
  RealLoop loop;
  const Scratch dir;
  const std::vector layers{tar_of({{"file", 'f', "1"}})};
  write_file(dir.path / "a.tar", docker_archive(layers, "localhost/shop:1"));
  Store store(loop, dir.path / "images");
  const auto imported = loop.run(store->import_archive((dir.path / "a.tar").string()));
  REQUIRE(imported.has_value());
  CHECK(imported->front().tags == std::vector<std::string>{"localhost/shop:1", "shop:1"});
}

TEST_CASE("an import keeps a layer that is being removed") {
  RealLoop loop;
  const Scratch dir;
  // Layers are removed in the order of their digests.
  std::vector layers{tar_of({{"file", 'f', "1"}}), tar_of({{"file", 'f', "2"}})};
  std::ranges::sort(layers, {}, digest_of);
  write_file(dir.path / "a.tar", docker_archive(layers, "a:1"));
  write_file(dir.path / "b.tar", docker_archive({layers[1]}, "b:1"));
  const fs::path root = dir.path / "images", first = root / "layers" / sha256_hex(layers[0]);
  std::optional<Store> store(std::in_place, loop, root);
  REQUIRE(loop.run((*store)->import_archive((dir.path / "a.tar").string())).has_value());
  // This makes the removal slow.
  for (int i = 0; i < 20'000; ++i) fs::create_hard_link(first / "file", first / std::to_string(i));
  bool removed = true;
  SECTION("with another image") {
    removed = false;
    asio::co_spawn(loop.io, (*store)->remove("a:1"),
                   [&](const std::exception_ptr&, const Result<void>&) { removed = true; });
    while (fs::exists(first)) loop.run(loop.clock.sleep_for(1ms));
  }
  SECTION("as the leftover of an import that was killed") {
    write_file(root / "index.json", ImageIndex().encode());
    store.emplace(loop, root);
  }
  const auto imported = loop.run((*store)->import_archive((dir.path / "b.tar").string()));
  while (!removed) loop.run(loop.clock.sleep_for(1ms));
  store.reset();
  REQUIRE(imported.has_value());
  CHECK(fs::exists(imported->front().layers[0] + "/file"));
  CHECK(fs::exists(root / "checksums" / sha256_hex(layers[1])));
  CHECK(fs::is_empty(root / "ingest"));
}

TEST_CASE("the built-in image has one file and is created on demand") {
  RealLoop loop;
  const Scratch dir;
  write_file(dir.path / "program", "binary");
  ::chmod((dir.path / "program").c_str(), 0755);
  Store store(loop, dir.path / "images");
  ImageConfig config;
  config.entrypoint = {"/skiff", "demo"};
  store->register_builtin("skiff/demo", (dir.path / "program").string(), config);
  CHECK(fs::is_empty(dir.path / "images/builtin"));
  const auto image = loop.run(store->resolve("skiff/demo:latest"));
  REQUIRE(image.has_value());
  CHECK(image->pinned);
  CHECK(image->config.entrypoint.size() == 2);
  REQUIRE(image->layers.size() == 1);
  struct stat linked {
  }, original{};
  REQUIRE(::stat((image->layers[0] + "/skiff").c_str(), &linked) == 0);
  ::stat((dir.path / "program").c_str(), &original);
  CHECK(linked.st_ino == original.st_ino);
  CHECK(loop.run(store->resolve("skiff/demo"))->id == image->id);
  CHECK(loop.run(store->resolve(image->id)).has_value());
  CHECK(loop.run(store->pull("skiff/demo")).has_value());  // imagePullPolicy Always
  CHECK(loop.run(store->remove("skiff/demo")).error().code == Code::conflict);
  CHECK(loop.run(store->list())->size() == 1);
}

TEST_CASE("the index of 0.2.0 learns once which images came from the host") {
  Scratch dir;
  const std::string id = "sha256:" + std::string(64, 'a');
  const ImageDisk disk(dir.path / "images", false, dir.path / "cache");
  const UniqueFd hold = disk.cache()->hold().value();
  const auto origin = [&] { return disk.open().value().images.at(id).origins.at("kept:1"); };
  const auto write_old_index = [&] {
    fs::create_directories(dir.path / "images");
    std::ofstream(dir.path / "images/index.json")
        << R"({"version":1,"layers":{},"recordsOwners":true,"images":[{"id":")" << id
        << R"(","tags":["kept:1"],"digests":[],"layers":[],"config":{}}]})";
  };
  write_old_index();
  CHECK(origin() == TagOrigin::loaded);
  disk.cache()->remember("an engine supplied " + id, "");
  CHECK(origin() == TagOrigin::loaded);
  write_old_index();
  CHECK(origin() == TagOrigin::host);
}

}  // namespace store_test
