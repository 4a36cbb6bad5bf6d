#include "storage/attachment_plan.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/random.hpp"

namespace attachment_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

using Attachment = Ptr<VolumeAttachment>;

Attachable disk(const std::string& handle) { return {"pv-" + handle, "disk.test", handle, true}; }

Attachment attached(const Attachable& volume, const std::string& node) {
  return Attachment(api::Object::make(make_attachment(volume, node).release()));
}

}  // namespace

TEST_CASE("volumes are attached for pods and detached after they are unmounted") {
  const Attachable a = disk("a");
  const Attachable b = disk("b");
  const Attachment has_b = attached(b, "n1");
  const auto plan_for = [](std::vector<Attachable> desired, std::vector<Attachment> present,
                           std::set<std::string> in_use) {
    return plan_attachments("n1", desired, present, in_use);
  };
  const AttachmentPlan fresh = plan_for({a, b, a}, {has_b}, {});
  REQUIRE(fresh.attach.size() == 1);
  CHECK(fresh.attach.front().handle == "a");
  CHECK(fresh.detach.empty());
  CHECK(plan_for({}, {has_b}, {b.unique_name()}).detach.empty());
  CHECK(plan_for({}, {has_b}, {a.unique_name()}).detach == std::vector<Attachment>{has_b});
  CHECK(plan_for({}, {has_b}, {"kubernetes.io/nfs/x"}).detach.size() == 1);
  Document by_hand = make_attachment(b, "n1");
  by_hand.edit().metadata().set_name("mine");
  CHECK(plan_for({}, {Attachment(api::Object::make(by_hand.json()))}, {}).detach.empty());
}

TEST_CASE("whatever the state, no volume in use is detached and each wanted one is attached") {
  SeededRandom random(7);
  for (int round = 0; round < 500; ++round) {
    std::vector<Attachable> desired;
    std::vector<Attachment> present;
    std::set<std::string> in_use;
    for (const char* handle : {"a", "b", "c", "d", "e"}) {
      if (random.below(2) == 0) desired.push_back(disk(handle));
      if (random.below(2) == 0) present.push_back(attached(disk(handle), "n"));
      if (random.below(2) == 0) in_use.insert(disk(handle).unique_name());
    }
    const AttachmentPlan plan = plan_attachments("n", desired, present, in_use);
    std::set<std::string> after;
    for (const Attachment& p : present) after.insert(p->name());
    for (const Attachment& gone : plan.detach) after.erase(gone->name());
    for (const Attachable& v : plan.attach) CHECK(after.insert(attachment_name(v, "n")).second);
    for (const Attachable& v : desired) CHECK(after.contains(attachment_name(v, "n")));
    for (const Attachment& gone : plan.detach) {
      for (const char* handle : {"a", "b", "c", "d", "e"}) {
        const bool same = attachment_name(disk(handle), "n") == gone->name();
        CHECK_FALSE((same && in_use.contains(disk(handle).unique_name())));
      }
    }
  }
}

}  // namespace attachment_plan_test
