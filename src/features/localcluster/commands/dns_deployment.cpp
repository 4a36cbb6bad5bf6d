#include "commands/dns_deployment.hpp"

#include <netdb.h>
#include <unistd.h>

#include <boost/asio/ip/v6_only.hpp>
#include <boost/asio/signal_set.hpp>

#include "egress/dns_proxy.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

// The pod runs as root, because a rootless cluster may have no other user.
constexpr const char* kDnsDeployment = R"(
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns, namespace: kube-system, labels: {k8s-app: kube-dns}}
spec:
  selector: {matchLabels: {k8s-app: kube-dns}}
  template:
    metadata: {labels: {k8s-app: kube-dns}}
    spec:
      priorityClassName: system-cluster-critical
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: coredns
        image: skiff/demo
        imagePullPolicy: Never
        command: [/skiff, dns-pod]
        ports:
        - {name: dns, containerPort: 53, protocol: UDP}
        - {name: dns-tcp, containerPort: 53, protocol: TCP}
        startupProbe:
          exec: {command: [/skiff, dns-pod, --check]}
          periodSeconds: 1
          timeoutSeconds: 5
          failureThreshold: 3600
        readinessProbe:
          exec: {command: [/skiff, dns-pod, --check]}
          timeoutSeconds: 5
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
)";

Result<int> check_cluster_dns() {
  constexpr const char* kName = "kubernetes.default.svc";
  addrinfo* found = nullptr;
  if (const int error = ::getaddrinfo(kName, nullptr, nullptr, &found); error != 0)
    return unavailable(fmt::format("failed to resolve {}: {}", kName, ::gai_strerror(error)));
  ::freeaddrinfo(found);
  return 0;
}

// Returns a socket on port 53, which the caller owns. With `v6`, it serves both families.
template <class Socket>
Result<int> bind_dns_port(Socket socket, bool v6) {
  using Protocol = typename Socket::protocol_type;
  constexpr std::uint16_t kPort = 53;
  const Protocol protocol = v6 ? Protocol::v6() : Protocol::v4();
  boost::system::error_code ec;
  socket.open(protocol, ec);
  if (!ec && v6) socket.set_option(asio::ip::v6_only(false), ec);
  if (!ec) socket.set_option(asio::socket_base::reuse_address(true), ec);
  if (!ec) socket.bind({protocol, kPort}, ec);
  if constexpr (std::same_as<Protocol, asio::ip::tcp>) {
    if (!ec) socket.listen(Socket::max_listen_connections, ec);
  }
  if (ec) return errno_error(ec.value(), "failed to listen on port 53");
  return socket.release();
}

Task<Result<void>> relay_dns_queries(Env env) {
  const bool v6 = ::access("/proc/net/if_inet6", F_OK) == 0;
  SKIFF_CO_TRY(const int tcp, bind_dns_port(asio::ip::tcp::acceptor(env.executor), v6));
  SKIFF_CO_TRY(const int udp, bind_dns_port(asio::ip::udp::socket(env.executor), v6));
  DnsProxy proxy(env, {.v6 = v6, .dns_tcp = tcp, .dns_udp = udp}, std::nullopt);
  TaskGroup tasks(env.executor);
  proxy.start(tasks);
  asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  co_await signals.async_wait(asio::use_awaitable);
  co_await tasks.cancel_and_join();
  co_return Result<void>();
}

}  // namespace

Task<Result<void>> add_dns_deployment(Env env, client::HttpClient* client,
                                      LocalClusterSettings settings) {
  SKIFF_CO_TRY(const auto options, server::parse_server_options(settings.server_flags));
  if (options.node.disabled("dns")) co_return Result<void>();
  const client::Ref deployments{"apps", "v1", "deployments"};
  const auto created =
      co_await client->create(deployments.in("kube-system"), *api::parse_yaml(kDnsDeployment));
  if (!created) co_return ignore_error(Code::already_exists, created);
  for (const TimePoint end = env.clock->now() + 20s; env.clock->now() < end;) {
    SKIFF_CO_TRY(const auto pods, co_await client->list(client::resources::kPods.in("kube-system"),
                                                        {.label_selector = "k8s-app=kube-dns"}));
    const auto is_own = [](const client::ObjectPtr& pod) {
      return pod->name().starts_with("coredns-");
    };
    if (std::ranges::any_of(pods.items, is_own)) co_return Result<void>();
    co_await env.clock->sleep_for(5ms);
  }
  print_err("warning: the Deployment coredns has no pod; see kubectl events -n kube-system\n");
  co_return Result<void>();
}

Result<int> dns_pod_main(cmdutil::CommandLine& line) {
  const bool& check = line.value("check", false, "", "only check that cluster DNS answers");
  SKIFF_CHECK(line.parse("usage: skiff dns-pod [--check]\n"));
  if (check) return check_cluster_dns();
  print_err("This is not CoreDNS. Each node of skiff serves DNS, and this pod relays to it.\n");
  return cmdutil::run_task(relay_dns_queries);
}

}  // namespace skiff::localcluster
