#include "skiff/lib/base/text.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace image_puller_test {

using namespace skiff;
using namespace skiff::kubelet;

// Has one image under every name, and counts the pulls.
struct OneImage final : runtime::ImageService {
  using Image = runtime::Image;
  Task<Result<Image>> resolve(std::string) override { co_return image; }
  Task<Result<std::vector<Image>>> list() override { co_return std::vector<Image>(1, image); }
  Task<Result<Image>> pull(std::string, runtime::Keyring, runtime::LayerCheck,
                           std::string) override {
    ++pulls;
    if (slow != nullptr) co_await slow->sleep_for(1min);
    co_return image;
  }
  Task<Result<void>> remove(std::string) override { co_return Result<void>(); }
  void set_in_use(std::function<bool(const std::string&)>) override {}
  std::uint64_t used_bytes() const noexcept override { return 0; }
  runtime::ImageStore* store() noexcept override { return nullptr; }

  Image image{.id = "sha256:1"};
  int pulls = 0;
  Clock* slow = nullptr;
};

Task<void> ensure(ImagePuller* puller, PodPtr pod) {
  const PullOutcome outcome = co_await puller->ensure(pod, find_container(*pod, "a"));
  CHECK(outcome.image.has_value());
}

bool configure(Options& options, const std::string& policy) {
  const std::string start = "{kind: KubeletConfiguration, imagePullCredentialsVerificationPolicy: ";
  return read_configuration(start + policy + "}", options).has_value();
}

const std::string kList = ", preloadedImagesVerificationAllowlist: ";
const std::string kAllow = "NeverVerifyAllowlistedImages" + kList;

TEST_CASE("the verification policy decides who has to pull an image that is present") {
  // One pod with a Secret starts twice, and then two without.
  const std::tuple<std::string, bool, int> rows[] = {
      {"NeverVerify", true, 0},
      {"NeverVerifyPreloadedImages", true, 3},
      {"NeverVerifyPreloadedImages", false, 0},
      {"AlwaysVerify", false, 2},
      {kAllow + "[r.test/team/app]", true, 0},
      {kAllow + "['r.test/*']", false, 0},
      {kAllow + "[r.test/team, 'r.test/te/*']", false, 2},
  };
  for (const auto& [policy, is_private, pulls] : rows) {
    INFO(policy);
    builders::Node node("{containers: [{name: a, image: 'r.test/team/app:1'}]}");
    REQUIRE(configure(node.options, policy));
    const Value secret =
        builders::yaml("{metadata: {name: s}, type: kubernetes.io/dockercfg, data: {.dockercfg: '" +
                       base64_encode(R"({"r.test":{"username":"u","password":"p"}})") + "'}}");
    REQUIRE(node.api.create_now(client::resources::kSecrets.in("default"), secret).has_value());
    OneImage images;
    if (is_private) images.image.access = runtime::ImageAccess::only({"another"});
    ImagePuller puller(node.loop.env, node.api, images, node.objects, node.events, node.options);
    for (const std::string uid : {"1", "1", "2", "3"}) {
      Value pod = node.api.find(builders::kPod)->root();
      pod.member("metadata").set("uid", uid);
      if (uid == "1") pod.member("spec").set("imagePullSecrets", builders::yaml("[{name: s}]"));
      node.tasks.group.spawn("ensure", ensure(&puller, PodPtr(api::Object::make(pod))));
      node.loop.run(5s);
    }
    CHECK(images.pulls == pulls);
  }
}

TEST_CASE("images are pulled in parallel") {
  builders::Node node("{containers: []}");
  OneImage images;
  images.slow = &node.loop.clock;
  ImagePuller puller(node.loop.env, node.api, images, node.objects, node.events, node.options);
  for (const std::string name : {"r.test/one", "r.test/two"}) {
    Value pod =
        builders::pod("{containers: [{name: a, imagePullPolicy: Always, image: " + name + "}]}");
    pod.member("metadata").set("uid", name);
    node.tasks.group.spawn("ensure", ensure(&puller, PodPtr(api::Object::make(pod))));
  }
  node.loop.run(5s);
  CHECK(images.pulls == 2);
  node.loop.run(3min);
}

TEST_CASE("an invalid verification policy or allowlist is refused") {
  for (const std::string& policy : {std::string("Always"), "AlwaysVerify" + kList + "[a]",
                                    kAllow + "['a:1']", kAllow + "['a*']", kAllow + "['/*']"}) {
    INFO(policy);
    Options options;
    CHECK_FALSE(configure(options, policy));
  }
}

}  // namespace image_puller_test
