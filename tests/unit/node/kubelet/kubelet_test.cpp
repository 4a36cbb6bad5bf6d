// The whole kubelet on virtual time, for what it does between its pod workers.
#include "skiff/node/kubelet/kubelet.hpp"

#include "pod/log_files.hpp"
#include "pod/terminal_state.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace skiff::kubelet::kubelet_test {
namespace {

using namespace builders;

Options serving_options(const Env& env, const std::string& root) {
  Options options = kubelet_options(root);
  options.eviction_hard.clear();
  options.image_gc_high = 100;
  options.bind_address = "127.0.0.1";
  options.port = 0;
  const auto pair = pki::CertificateAuthority::create(*env.clock, *env.random, "n1").key_pair();
  options.tls.identity = {pair.certificate_pem, pair.key_pem};
  return options;
}

Task<void> start(Kubelet* kubelet, TaskGroup* group) {
  const Result<void> started = co_await kubelet->start(*group);
  CHECK(started.has_value());
}

}  // namespace

TEST_CASE("kubelet: a finished pod's files are removed if only its deletion is seen") {
  skiff::test::Loop loop;
  const Directory directory;
  skiff::test::FakeClient api(loop.env);
  FakeRuntime runtime(loop.env);
  runtime::ImageStore images(loop.env, image_options(directory.path));
  const Options options = serving_options(loop.env, directory.path);
  Value finished = pod("{nodeName: n1, terminationGracePeriodSeconds: 0, containers: [{name: a}]}");
  finished.set("status", yaml("{phase: Succeeded}"));
  REQUIRE(api.create_now(kPod, std::move(finished)).has_value());
  REQUIRE(create_pod_logs(options, "default_web_u1").has_value());
  REQUIRE(write_terminal_state(options.root_dir, "u1", {}).has_value());

  client::InformerFactory informers(loop.env, api);
  Kubelet kubelet(loop.env, api, informers, runtime, images, nullptr, options);
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("open images", Node::open(&images));
  informers.start(tasks.group);
  tasks.group.spawn("start", start(&kubelet, &tasks.group));
  loop.run(1min);
  CHECK(fs::exists(options.log_dir + "/default_web_u1"));
  CHECK(pods_with_terminal_state(options.root_dir).size() == 1);

  CHECK(api.remove_now(kPod).has_value());
  loop.run(1min);
  CHECK_FALSE(fs::exists(options.log_dir + "/default_web_u1"));
  CHECK(pods_with_terminal_state(options.root_dir).empty());
  tasks.group.spawn("stop", kubelet.stop());
  loop.run(1min);
}

}  // namespace skiff::kubelet::kubelet_test
