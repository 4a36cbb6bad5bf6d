// Fuzzes the kubelet's external inputs: gRPC messages, files in volumes and settings.
#include "common/node_usage.hpp"
#include "devices/cdi.hpp"
#include "fuzz.hpp"
#include "node/pressure.hpp"
#include "pod/static_pods.hpp"
#include "skiff/lib/grpc/message.hpp"
#include "spec/environment.hpp"

using namespace skiff;
using namespace skiff::kubelet;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (const auto value = env_file_value(text, "A"); value && *value) {
    SKIFF_ASSERT((*value)->find('\'') == std::string::npos, "a value ends at its quote");
  }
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
  };
  return kSeeds;
}
