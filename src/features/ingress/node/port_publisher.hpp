// Keeps the Node's annotation of ingress ports (node_ports.hpp) up to date. Without a call to
// set(), it removes the annotation of an earlier run. Use only on the event loop.
#pragma once

#include "skiff/controllers/controller.hpp"
#include "skiff/ingress/node_ports.hpp"

namespace skiff::ingress {

class PortPublisher final : public controllers::Controller {
 public:
  // Gets the Node informer, so construct before the factory's start().
  PortPublisher(Env env, client::Client& client, client::InformerFactory& informers,
                std::string node_name);

  void start(TaskGroup& group) override { group.spawn("ingress ports", run()); }
  void set(const std::vector<NodePort>& ports);

 private:
  Task<void> run();

  Env env_;
  client::Client& client_;
  client::TypedInformer<api::corev1::Node> nodes_;
  std::string node_name_;
  std::string wanted_;
  bool stale_ = true;
  Signal changed_;
};

}  // namespace skiff::ingress
