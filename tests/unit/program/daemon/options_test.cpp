#include <unistd.h>
#include <catch2/catch_test_macros.hpp>

#include <cstdlib>
#include <fstream>

#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/options.hpp"

namespace options_test {

using namespace skiff;
using namespace skiff::daemon;

namespace {

Result<ServerOptions> parse(const std::vector<std::string>& args) {
  return parse_server_options(args);
}

}  // namespace

TEST_CASE("default server options") {
  const auto o = parse({});
  REQUIRE(o.has_value());
  CHECK(o->data_dir == cmdutil::default_data_dir());
  CHECK_FALSE(o->node_name.empty());
  CHECK(o->https_port == 6443);
  CHECK(o->datastore == "sqlite");
  CHECK(o->kubeconfig() == o->data_dir + "/kubeconfig");
  CHECK_FALSE(o->disabled("proxy"));
}

TEST_CASE("server flags are parsed") {
  const auto o = parse({"--data-dir", "/d", "--node-name=n", "--https-port", "7443", "--disable",
                        "proxy,kubelet", "--datastore", "memory", "--durability", "relaxed"});
  REQUIRE(o.has_value());
  CHECK(o->data_dir == "/d");
  CHECK(o->node_name == "n");
  CHECK(o->https_port == 7443);
  CHECK(o->disabled("proxy"));
  CHECK(o->disabled("kubelet"));
  CHECK_FALSE(o->disabled("scheduler"));
  CHECK(o->history_age == std::chrono::hours(24));
  CHECK(o->history_size == 256U << 20U);
  CHECK(o->encrypt == std::vector<std::string>{"secrets"});
  const auto more = parse({"--history", "90s", "--history-bytes", "0", "--encrypt",
                           "secrets,configmaps", "--datastore", "http://127.0.0.1:2379"});
  REQUIRE(more.has_value());
  CHECK(more->history_age == std::chrono::seconds(90));
  CHECK(more->history_size == 0);
  CHECK(more->encrypt == std::vector<std::string>{"secrets", "configmaps"});
  CHECK(more->external_datastore());
  const auto joining = parse({"--datastore", "http://127.0.0.1:2379", "--server", "https://a:6443",
                              "--token", "t", "--datastore-prefix", "/other"});
  REQUIRE(joining.has_value());
  CHECK(joining->history_age == std::chrono::hours(1));
  CHECK(joining->datastore_prefix == "/other");
}

TEST_CASE("agent flags are parsed") {
  const auto agent = [](const std::vector<std::string>& args) { return parse_agent_options(args); };
  const auto o = agent({"--server", "https://a:6443/", "--token", "t", "--disable", "proxy"});
  REQUIRE(o.has_value());
  CHECK(o->agent);
  CHECK(o->server == "https://a:6443");
  CHECK(o->disabled("proxy"));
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
  CHECK(o->kubelet_only());
  CHECK(o->pod_network == "cni");
  for (const char* name : {"proxy", "dns", "network-policy"}) CHECK(o->disabled(name));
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

TEST_CASE("duration flags are parsed") {
  CHECK(parse_duration_flag("0").value() == Duration::zero());
  CHECK(parse_duration_flag("7d").value() == std::chrono::hours(168));
  for (const char* text : {"", "h", "-1h", "1.5h", "5", "1000001s", "5 h"}) {
    CHECK_FALSE(parse_duration_flag(text).has_value());
  }
}

TEST_CASE("invalid server flags produce a one-line error") {
  struct Row {
    std::vector<std::string> args;
    const char* message;
  };
  const Row rows[] = {
      {{"extra"}, "unexpected argument \"extra\""},
      {{"--https-port", "0"}, "--https-port and --kubelet-port must be between 1 and 65535"},
      {{"--https-port", "70000"}, "--https-port and --kubelet-port must be between 1 and 65535"},
      {{"--datastore", "etcd"},
       "unknown --datastore \"etcd\": use sqlite, memory or an http(s):// etcd endpoint"},
      {{"--datastore", "postgres://k3s:secret@db/k3s"},
       "--datastore must not contain credentials or parameters: use sqlite, memory or an "
       "http(s):// etcd endpoint with --datastore-user"},
      {{"--history", "1y"},
       "--history: \"1y\" is not a valid duration; use a value such as 90s, 30m, 24h or 7d"},
      {{"--history", "99999999999999999999h"},
       "--history: \"99999999999999999999h\" is not a valid duration; use a value such as 90s, "
       "30m, 24h or 7d"},
      {{"--history-bytes", "much"}, "--history-bytes much: expected a size such as 256Mi or 1G"},
      {{"--history-bytes", "-1"}, "--history-bytes -1: expected a size such as 256Mi or 1G"},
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
      {{"--server", "10.0.0.1"}, "--server 10.0.0.1: expected https://HOST:PORT"},
      {{"--raft-election-timeout", "50ms"},
       "--raft-election-timeout 50ms: expected a duration from 100ms to 60s, such as 1500ms or 5s"},
      {{"--raft-election-timeout", "5s", "--datastore", "http://a:2379"},
       "--raft-election-timeout has no effect with --datastore http://a:2379"},
      {{"--durability", "some"}, "unknown --durability \"some\": use full or relaxed"},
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
  CHECK(o.error().message.starts_with("unknown component \"gizmo\" for --disable"));
}

TEST_CASE("a configuration file sets options that flags do not") {
  std::string name = "/tmp/skiff-options-XXXXXX";
  const int fd = ::mkstemp(name.data());
  REQUIRE(fd >= 0);
  ::close(fd);
  std::ofstream(name) << "https-port: 7000\nnode-name: from-file\ndisable: [proxy]\n";
  const auto o = parse({"--config", name, "--https-port", "8000"});
  REQUIRE(o.has_value());
  CHECK(o->https_port == 8000);
  CHECK(o->node_name == "from-file");
  CHECK(o->disabled("proxy"));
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
  CHECK(o->help);
}

}  // namespace options_test
