#include "cri_network.hpp"

namespace skiff::agent {
namespace {

class CriNetwork final : public network::PodNetwork {
 public:
  CriNetwork(Env env, runtime::Runtime& runtime, network::Network* builtin)
      : env_(env), runtime_(runtime), builtin_(builtin) {}

  bool ready() const noexcept override { return not_ready_reason().empty(); }

  Task<Result<void>> wait_ready() override {
    while (!ready()) co_await env_.clock->sleep_for(100ms);
    co_return Result<void>();
  }

  std::string not_ready_reason() const override {
    if (builtin_ != nullptr && !builtin_->ready()) return builtin_->not_ready_reason();
    return runtime_.info().network_message;
  }

  Task<Result<network::PodAddress>> attach(network::Sandbox sandbox) override {
    if (builtin_ != nullptr) {
      constexpr Duration kReadyTimeout = 10s;
      SKIFF_CO_CHECK(
          co_await with_timeout(*env_.clock, kReadyTimeout, "pod network", builtin_->wait_ready()));
      // Its addresses are in the order of the cluster's IP families; containerd's have IPv4 first.
      for (const network::Attachment& attachment : builtin_->attachments()) {
        if (attachment.sandbox_id == sandbox.id) co_return attachment.address;
      }
      co_return unavailable(
          "the CRI runtime's CNI configuration does not lead to the network \"skiff\"; remove the "
          "other configurations from its directory, or set --pod-network cni");
    }
    SKIFF_CO_TRY(const runtime::SandboxStatus status, runtime_.sandbox_status(sandbox.id));
    if (status.ips.empty()) co_return unavailable("the CNI plugins assigned no address");
    network::PodAddress address;
    SKIFF_CO_TRY(address.address, netlink::IpAddress::parse(status.ips.front()));
    for (const std::string& text : status.ips) {
      const auto other = netlink::IpAddress::parse(text);
      if (other && other->v6 != address.address.v6 && !address.second) address.second = *other;
    }
    co_return address;
  }

  // The runtime calls the plugins when it stops the sandbox.
  Task<Result<void>> detach(std::string sandbox_id) override {
    SKIFF_CO_CHECK(co_await runtime_.stop_sandbox(sandbox_id));
    if (builtin_ == nullptr) co_return Result<void>();
    co_return co_await builtin_->detach(sandbox_id);  // in case skiff was not running then
  }

 private:
  Env env_;
  runtime::Runtime& runtime_;
  network::Network* builtin_;
};

}  // namespace

std::unique_ptr<network::PodNetwork> make_cri_network(Env env, runtime::Runtime& runtime,
                                                      network::Network* builtin) {
  return std::make_unique<CriNetwork>(env, runtime, builtin);
}

}  // namespace skiff::agent
