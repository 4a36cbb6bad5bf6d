// Gives a claim that is created again after a restore or a salvage the data of the lost one.
#pragma once

#include "common/api_types.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Call it before an unused volume of this node gets an empty directory, and do not create that if
// it fails. The pointers outlive the task.
Task<Result<void>> take_lost_data(client::Client* client, IsolatedCalls* calls,
                                  const Options* options, Ptr<corev1::PersistentVolume> volume);

// After a restore or a salvage, names on the Node the lost claims whose data it has, so that the
// provisioner creates their new volumes on this node.
class LostClaimReporter {
 public:
  LostClaimReporter(Env env, client::Client& client, const Options& options)
      : client_(client), options_(options), calls_(env), observed_(env.executor) {}

  // Call it with each read of this node's Node.
  void observe(Ptr<corev1::Node> node);
  // Runs until it is cancelled. A failed report is repeated after the next observe().
  Task<void> run();

 private:
  Task<Result<void>> report(Ptr<corev1::Node> node);

  client::Client& client_;
  const Options& options_;
  IsolatedCalls calls_;
  Ptr<corev1::Node> pending_;
  Signal observed_;
};

}  // namespace skiff::kubelet
