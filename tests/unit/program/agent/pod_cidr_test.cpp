// Tests how a node obtains its pod CIDR.
#include "skiff/program/agent/pod_cidr.hpp"

#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "support/fake_client.hpp"
#include "support/fixture.hpp"

namespace pod_cidr_test {

using namespace skiff;
using namespace skiff::agent;
using client::resources::kNodes;

namespace {

class PodCidrFixture {
 public:
  PodCidrFixture() : file_(directory_.path + "/pod-range") {}

  // A starting server. opened() returns what it has opened.
  struct Start {
    explicit Start(PodCidrFixture& w)
        : informers(w.loop.env, w.api),
          range(w.loop.env, w.api, informers, "me", w.file_,
                [&w](netlink::Ranges p) -> Task<Result<void>> {
                  w.opened_ += p.to_string() + " ";
                  co_return w.rejection_;
                }),
          tasks(w.loop) {
      const auto begun = test::finish(w.loop, range.begin());
      began = begun.has_value();
      w.opened_ += "| ";
      range.start(tasks.group);
      informers.start(tasks.group);
      w.loop.run();
    }
    client::InformerFactory informers;
    PodCidr range;
    test::Tasks tasks;
    bool began = false;
  };

  void put(const std::string& name, const std::string& range) {
    auto node = *api::parse_json(R"({"metadata":{"name":")" + name + R"("}})");
    REQUIRE(api.create_now(kNodes, std::move(node)).has_value());
    loop.run();
    if (!range.empty()) give(name, range);
  }
  void give(const std::string& name, const std::string& range) {
    const auto patch = *api::parse_json(R"({"spec":{"podCIDRs":[")" + range + R"("]}})");
    REQUIRE(api.patch_now(kNodes.at("", name), patch).has_value());
    loop.run();
  }
  std::string opened() { return std::exchange(opened_, ""); }
  std::string remembered() const {
    std::ifstream in(file_);
    std::string line;
    std::getline(in, line);
    return line;
  }
  void remember(const std::string& line) const { std::ofstream(file_) << line << "\n"; }
  void check_admission(bool on) {
    rejection_ = on ? Result<void>(Error{Code::forbidden, "no"}) : Result<void>();
  }

  test::Loop loop;
  test::FakeClient api{loop.env};

 private:
  test::Directory directory_;
  std::string file_;
  std::string opened_;
  Result<void> rejection_;
};

}  // namespace

TEST_CASE("a new node sets up its network once it has a pod CIDR, and saves it") {
  PodCidrFixture w;
  {
    const PodCidrFixture::Start start(w);
    CHECK(w.opened() == "| ");
    w.put("other", "10.42.0.0/24");
    w.put("me", "");
    CHECK(w.opened().empty());
    w.give("me", "10.42.1.0/24");
    CHECK(w.opened() == "10.42.1.0/24 ");
    CHECK(w.remembered() == "me 10.42.1.0/24");
  }
  // After a restart, it uses the saved CIDR without waiting for the API server.
  const PodCidrFixture::Start again(w);
  CHECK(w.opened() == "10.42.1.0/24 | ");
}

TEST_CASE("a node without a saved pod CIDR reads it from its Node") {
  PodCidrFixture w;
  w.put("me", "10.42.3.0/24");
  SECTION("nothing there") {}
  SECTION("another node's") { w.remember("you 10.42.0.0/24"); }
  SECTION("nonsense") { w.remember("me ten"); }
  SECTION("two of one family") { w.remember("me 10.42.0.0/24,10.42.1.0/24"); }
  const PodCidrFixture::Start start(w);
  CHECK(w.opened() == "10.42.3.0/24 | ");
  CHECK(w.remembered() == "me 10.42.3.0/24");
}

TEST_CASE("a dual-stack node") {
  PodCidrFixture w;
  w.put("me", R"(10.42.3.0/24","fd00:42:0:3::/64)");
  {
    const PodCidrFixture::Start start(w);
    CHECK(w.opened() == "10.42.3.0/24,fd00:42:0:3::/64 | ");
    CHECK(w.remembered() == "me 10.42.3.0/24,fd00:42:0:3::/64");
  }
  const PodCidrFixture::Start again(w);
  CHECK(w.opened() == "10.42.3.0/24,fd00:42:0:3::/64 | ");
}

TEST_CASE("the Node's pod CIDR overrides the saved one") {
  PodCidrFixture w;
  w.put("me", "10.42.3.0/24");
  w.remember("me 10.42.0.0/24");
  const PodCidrFixture::Start start(w);
  CHECK(w.opened() == "10.42.0.0/24 | 10.42.3.0/24 ");
  CHECK(w.remembered() == "me 10.42.3.0/24");
}

TEST_CASE("a failed network set-up is retried and not saved") {
  PodCidrFixture w;
  w.check_admission(true);
  {
    const PodCidrFixture::Start start(w);
    CHECK(start.began);  // there was no CIDR at startup
    w.put("me", "10.42.3.0/24");
    CHECK(w.opened() == "| 10.42.3.0/24 ");
    w.loop.run(5s);
    CHECK(w.opened() == "10.42.3.0/24 ");
    CHECK(w.remembered().empty());
  }
  const PodCidrFixture::Start again(w);
  CHECK_FALSE(again.began);
}

}  // namespace pod_cidr_test
