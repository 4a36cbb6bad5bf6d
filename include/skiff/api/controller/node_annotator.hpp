// Keeps annotations of a node's own Node at the values that the node's components set. Use only on
// the node's strand.
#pragma once

#include <map>
#include <string>

#include "skiff/api/client/resource.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::controllers {

class OwnNodeAnnotator final : public Controller {
 public:
  // Gets the Node informer, so construct before the factory's start().
  OwnNodeAnnotator(Context context, std::string node_name);

  void start(TaskGroup& group) override { group.spawn("Node annotations", run()); }
  // An empty value removes the annotation. Those that were never set are left alone.
  void set(const std::string& key, std::string value);

 private:
  Task<void> run();

  Env env_;
  client::Resource<api::corev1::Node> client_;
  client::TypedInformer<api::corev1::Node> nodes_;
  api::NamespacedName key_;
  std::map<std::string, std::string> wanted_;
  bool stale_ = true;
  Signal changed_;
};

}  // namespace skiff::controllers
