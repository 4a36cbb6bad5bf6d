#include <unistd.h>
#include <catch2/catch_test_macros.hpp>

#include <cstdlib>
#include <fstream>

#include "skiff/program/agent/options.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/options.hpp"

namespace options_test {

using namespace skiff;
using namespace skiff::server;
using agent::parse_agent_options;

namespace {

Result<ServerOptions> parse(const std::vector<std::string>& args) {
  return parse_server_options(args);
}

}  // namespace

TEST_CASE("default server options") {
  const auto o = parse({});
  REQUIRE(o.has_value());
  CHECK(o->node.data_dir == cmdutil::default_data_dir());
  CHECK_FALSE(o->node.node_name.empty());
  CHECK(o->node.https_port == 6443);
  CHECK(o->membership.uses_sqlite());
  CHECK(o->node.kubeconfig() == o->node.data_dir + "/kubeconfig");
  CHECK_FALSE(o->node.disabled("proxy"));
}

TEST_CASE("server flags are parsed") {
  const auto o = parse({"--data-dir", "/d", "--node-name=n", "--https-port", "7443", "--disable",
                        "proxy,kubelet", "--datastore", "memory", "--durability", "relaxed"});
  REQUIRE(o.has_value());
  CHECK(o->node.data_dir == "/d");
  CHECK(o->node.node_name == "n");
  CHECK(o->node.https_port == 7443);
  CHECK(o->node.disabled("proxy"));
  CHECK(o->node.disabled("kubelet"));
  CHECK_FALSE(o->node.disabled("scheduler"));
  CHECK(o->membership.sqlite.history == std::chrono::hours(24));
  CHECK(o->membership.sqlite.history_bytes == 256U << 20U);
  CHECK(o->membership.encryption.resources == std::vector<std::string>{"secrets"});
  const auto more = parse({"--history", "90s", "--history-bytes", "0", "--encrypt",
                           "secrets,configmaps", "--datastore", "http://127.0.0.1:2379"});
  REQUIRE(more.has_value());
  CHECK(more->membership.etcd.history == std::chrono::seconds(90));
  CHECK(more->membership.sqlite.history_bytes == 0);
  CHECK(more->membership.encryption.resources == std::vector<std::string>{"secrets", "configmaps"});
  CHECK(more->membership.uses_etcd());
  const auto joining = parse({"--datastore", "http://127.0.0.1:2379", "--server", "https://a:6443",
                              "--token", "t", "--datastore-prefix", "/other"});
  REQUIRE(joining.has_value());
  CHECK(joining->membership.etcd.history == std::chrono::hours(1));
  CHECK(joining->membership.etcd.prefix == "/other");
}

TEST_CASE("an empty value means the default") {
  const auto defaults = parse({"--history=2h"});
  for (const std::string name :
       {"advertise-address", "emulated-version", "deleted-volume-retention", "cluster-domain",
        "pod-network", "pod-network-addresses", "proxy-mode", "raft-election-timeout", "encrypt",
        "authentication-token-webhook-version", "authentication-token-webhook-cache-ttl",
        "authorization-webhook-version", "authorization-webhook-cache-authorized-ttl",
        "authorization-webhook-cache-unauthorized-ttl"}) {
    CAPTURE(name);
    const auto o = parse({"--history=2h", "--" + name + "="});
    REQUIRE(o.has_value());
    CHECK(server_flag_value(*o, name) == server_flag_value(defaults.value(), name));
  }
  CHECK(server_flag_value(parse({"--history=2h", "--history="}).value(), "history") == "24h");
}

TEST_CASE("agent flags are parsed") {
  const auto agent = [](const std::vector<std::string>& args) { return parse_agent_options(args); };
  const auto o = agent({"--server", "https://a:6443/", "--token", "t", "--disable", "proxy"});
  REQUIRE(o.has_value());
  CHECK(o->node.agent);
  CHECK(o->servers == std::vector<std::string>{"https://a:6443"});
  CHECK(o->node.disabled("proxy"));
  CHECK(agent({}).error().message.starts_with("skiff agent requires --server https://HOST:6443"));
  CHECK_FALSE(agent({"--server", "http://a:6443"}).has_value());
  CHECK_FALSE(agent({"--server", "https://a:6443", "--disable", "scheduler"}).has_value());
  CHECK_FALSE(agent({"--server", "https://a:6443", "--cluster-init"}).has_value());
}

TEST_CASE("an agent with --kubeconfig leaves the network to the cluster") {
  const auto with_kubeconfig = [](std::vector<std::string> args) {
    args.insert(args.end(), {"--kubeconfig", "/k"});
    return parse_agent_options(args);
  };
  const auto o = with_kubeconfig({"--pod-network", "cni", "--cluster-dns", "10.96.0.10"});
  REQUIRE(o.has_value());
  CHECK(o->worker.kubelet.upstream_cluster);
  CHECK(o->node.cluster.uses_cni());
  for (const char* name : {"proxy", "dns", "network-policy"}) CHECK(o->node.disabled(name));
  for (const std::string flag :
       {"--server=https://a:6443", "--token=t", "--token-file=/t", "--autonomous=true",
        "--pod-network=vxlan", "--proxy-mode=nftables", "--deleted-volume-retention=1h"}) {
    const auto refused = with_kubeconfig({flag});
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().message.starts_with(flag.substr(0, flag.find('=')) +
                                              " cannot be used with --kubeconfig: "));
  }
  const std::vector<std::string> args{"--kubeconfig=/k"}, environment{"SKIFF_TOKEN=t"};
  CHECK_FALSE(parse_agent_options(args, environment).has_value());
  const std::vector<std::string> without{"--server=https://a:6443", "--client-ca-file=/ca"};
  CHECK(parse_agent_options(without).error().message == "--client-ca-file requires --kubeconfig");
}

TEST_CASE("an agent takes the cluster's settings unless it overrides them") {
  const auto server = parse({"--service-cidr=10.96.0.0/16", "--pod-network=vxlan",
                             "--pod-network-mtu=1300", "--disable=coredns"});
  api::Value settings = server.value().node.shared_settings();
  settings.set("of-a-later-release", "x");
  const std::vector<std::string> args{"--server=https://a:6443", "--pod-network=plain"};
  daemon::ClusterSettings cluster = parse_agent_options(args).value().node.cluster;
  REQUIRE(cluster.adopt(settings).has_value());
  CHECK(cluster.service_cidr.to_string() == "10.96.0.0/16");
  CHECK(daemon::comma_separated(cluster.nameservers) == "10.96.0.10");
  CHECK(cluster.mtu == 1300);
  CHECK(cluster.pod_network == daemon::PodNetwork::plain);
  CHECK_FALSE(cluster.adopt(api::Value::object()).has_value());
}

TEST_CASE("invalid server flags produce a one-line error") {
  struct Row {
    std::vector<std::string> args;
    const char* message;
  };
  const Row rows[] = {
      {{"extra"}, "unexpected argument \"extra\""},
      {{"--https-port", "0"},
       "invalid value \"0\" for --https-port: expected an integer from 1 to 65535"},
      {{"--datastore", "postgres://k3s:secret@db/k3s"},
       "invalid value for --datastore: must not contain credentials or parameters: use sqlite, "
       "memory or an http(s):// etcd endpoint with --datastore-user"},
      {{"--history-bytes", "-1"},
       "invalid value \"-1\" for --history-bytes: expected a size such as 256Mi or 1G"},
      {{"--encryption-keys", "a", "--encryption-keys-command", "b"},
       "--encryption-keys and --encryption-keys-command are mutually exclusive"},
      {{"--cluster-init", "--server", "https://a:6443"},
       "--cluster-init and --server are mutually exclusive"},
      {{"--cluster-init", "--datastore", "memory"},
       "high availability requires a persistent datastore; remove --datastore memory"},
      {{"--datastore", "http://a:2379", "--cluster-init"},
       "--cluster-init and --cluster-reset cannot be used with etcd: servers that share an etcd "
       "already form a cluster"},
      {{"--datastore-cafile", "ca.crt"},
       "--datastore-... flags require etcd; set --datastore to an etcd endpoint"},
      {{"--datastore", "http://a:2379", "--datastore-user", "skiff"},
       "--datastore-user and --datastore-password-file must be set together"},
      {{"--datastore", "https://a:2379", "--datastore-keyfile", "k"},
       "--datastore-certfile and --datastore-keyfile must be set together"},
      {{"--server", "10.0.0.1"},
       "invalid value \"10.0.0.1\" for --server: expected https://HOST:PORT"},
      {{"--raft-election-timeout", "50ms"},
       "invalid value \"50ms\" for --raft-election-timeout: expected a duration from 100ms to 1m"},
      {{"--raft-election-timeout", "5s", "--datastore", "http://a:2379"},
       "--raft-election-timeout has no effect with --datastore http://a:2379"},
      {{"--durability", "some"},
       "invalid value \"some\" for --durability: expected full or relaxed"},
      {{"--dat-dir", "x"}, "unknown flag --dat-dir; did you mean --data-dir?"},
      {{"--config", "/nowhere/skiff.yaml"},
       "failed to read --config /nowhere/skiff.yaml: file not found or permission denied"},
  };
  for (const Row& row : rows) {
    const auto o = parse(row.args);
    REQUIRE_FALSE(o.has_value());
    CHECK(o.error().message == row.message);
  }
  const auto o = parse({"--disable", "gizmo"});
  REQUIRE_FALSE(o.has_value());
  CHECK(o.error().message.starts_with("invalid value \"gizmo\" for --disable"));
}

TEST_CASE("a configuration file sets options that flags do not") {
  std::string name = "/tmp/skiff-options-XXXXXX";
  const int fd = ::mkstemp(name.data());
  REQUIRE(fd >= 0);
  ::close(fd);
  std::ofstream(name) << "https-port: 7000\nnode-name: from-file\ndisable: [proxy]\n";
  const auto o = parse({"--config", name, "--https-port", "8000"});
  REQUIRE(o.has_value());
  CHECK(o->node.https_port == 8000);
  CHECK(o->node.node_name == "from-file");
  CHECK(o->node.disabled("proxy"));
  std::ofstream(name) << "https-prot: 7000\n";
  const auto wrong = parse({"--config", name});
  REQUIRE_FALSE(wrong.has_value());
  CHECK(wrong.error().message.find("did you mean --https-port?") != std::string::npos);
  ::unlink(name.c_str());
}

TEST_CASE("help names every flag") {
  const std::string help = server_help();
  for (const char* flag : {"--data-dir", "--https-port", "--disable", "--config"})
    CHECK(help.find(flag) != std::string::npos);
  const auto o = parse({"--help"});
  REQUIRE(o.has_value());
  CHECK(o->process.help);
}

}  // namespace options_test
