// Fuzzes the kubelet's external inputs: gRPC messages, files in volumes, logs, references to
// variables and fields, and settings.
#include <sys/mman.h>
#include <unistd.h>

#include "common/node_usage.hpp"
#include "devices/cdi.hpp"
#include "fuzz.hpp"
#include "node/pressure.hpp"
#include "pod/log_reader.hpp"
#include "pod/static_pods.hpp"
#include "server/node_api.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/grpc/message.hpp"
#include "spec/environment.hpp"
#include "support/loop.hpp"

using namespace skiff;
using namespace skiff::kubelet;

static void check_references(std::string_view text) {
  static const Environment environment{{"A", "$(B)"}, {"B", ""}};
  Budget bytes(1000);
  const auto expanded = expand(text, environment, bytes);
  SKIFF_ASSERT(!expanded || expanded->size() <= text.size() + 1000, "the budget holds");
  (void)expand_path(text, environment);
  static const api::Value pod = *api::parse_json(R"({"metadata":{"labels":{"a":"b"}}})");
  (void)downward_field(corev1::Pod(pod), std::string(text), {});
}

// The query of a request on the first line, and then the log file.
static void check_log(std::string_view text) {
  static test::Loop loop;
  const auto query = http::Query::parse(next_token(text, '\n'));
  if (!query || query->empty()) return;
  auto options = parse_log_options(*query, loop.clock.wall());
  if (!options || text.find(" std") == text.npos) return;  // files are slow
  const UniqueFd file(::memfd_create("log", MFD_CLOEXEC));
  SKIFF_ASSERT(::write(file.get(), text.data(), text.size()) >= 0, "a file in memory");
  const std::string path = fmt::format("/proc/self/fd/{}", file.get());
  SKIFF_ASSERT(log_tail(path, 2, 10).size() <= 10, "a tail is bounded");
  options->follow = false;
  std::int64_t written = 0;
  const auto write = [&](std::string part) -> Task<bool> {
    written += std::ssize(part);
    co_return true;
  };
  bool done = false;
  asio::co_spawn(loop.io,
                 read_log(
                     loop.env, path, *options, [] { return false; }, write),
                 [&](const std::exception_ptr& error, const Result<void>&) { done = !error; });
  loop.run();
  SKIFF_ASSERT(done && written <= options->limit_bytes.value_or(written), "the limit holds");
}

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (const auto value = env_file_value(text, "A"); value && *value) {
    SKIFF_ASSERT((*value)->find('\'') == std::string::npos, "a value ends at its quote");
  }
  check_references(text);
  check_log(text);
  (void)parse_node_usage(text, text, text, 100);
  if (const auto thresholds = parse_thresholds({{"memory.available", std::string(text)}}))
    (void)thresholds_met(*thresholds, {});
  if (const auto pod = static_pod(text, "n1")) {
    SKIFF_ASSERT((*pod)->spec().node_name() == "n1", "a static pod stays here");
  }
  Options options;
  (void)read_configuration(text, options);
  if (const auto document = api::parse_yaml(text)) {
    DeviceEdits edits;
    if (const auto spec = api::decode_record<CdiSpec>(*document))
      (void)add_cdi_device({*spec}, "vendor.test/gpu=zero", edits);
  }
  (void)grpc::decode<grpc::Wrapper<grpc::Strings>>(text);
  if (const auto lists = grpc::decode<grpc::ListOf<grpc::ListOf<std::int64_t>>>(text)) {
    SKIFF_ASSERT(lists->value.size() <= size, "each field takes a byte");
  }
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "# comment\nA='one' # more\nB='two\nlines'\n",
      "cpu  1 2 3 4 5 6 7 8\nMemTotal: 24113852 kB\n0.20 0.18 0.12 1/80 11206\n",
      "memory.available<100Mi,nodefs.available<5%",
      "{kind: KubeletConfiguration, maxPods: 5, evictionSoftGracePeriod: {memory.available: "
      "1m30s}}",
      "{kind: vendor.test/gpu, devices: [{name: zero, containerEdits: {env: [A=1], mounts: "
      "[{}]}}]}",
      "\x0a\x06\x0a\x01k\x12\x01v\x10\x96\x01",
      "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: []}}",
      "a/$(A)$$(B)$(C)$(",
      "metadata.labels['a']",
      "timestamps=true&tailLines=3&limitBytes=70&sinceTime=2026-01-01T00:00:00Z\n"
      "2026-11-23T18:15:48.12Z stdout P a\n2026-11-23T18:15:49+01:00 stderr F b c\n",
  };
  return kSeeds;
}
