// Servers of different releases read each other's values in etcd, so these bytes must not change.
#include "envelope.hpp"
#include "support/format_samples.hpp"

namespace samples_test {

TEST_CASE("samples: a value and a tombstone") {
  skiff::etcd::Envelope envelope;
  envelope.write_id = 5;
  envelope.time = 1'700'000'000'000'000;
  envelope.previous = 299;
  envelope.author = "jane";
  envelope.slot = 6;
  envelope.attributes = {{"spec.nodeName", "n"}};
  envelope.value = R"({"v":""})";
  const std::string value = skiff::test::check_sample("etcd-value", encode(envelope));
  CHECK(skiff::etcd::decode(value).value().slot == 6);
  envelope.erase = true;
  envelope.created = 3;
  envelope.key = "/core/pods/default/a";
  const std::string tombstone = skiff::test::check_sample("etcd-tombstone", encode(envelope));
  CHECK(skiff::etcd::decode(tombstone).value().key == envelope.key);
}

}  // namespace samples_test
