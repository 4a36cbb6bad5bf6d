// Expected values are those of Kubernetes' documentation, "DNS for Services and Pods".
#include "spec/dns.hpp"

#include <catch2/catch_test_macros.hpp>

#include "unit/node/kubelet/builders.hpp"

namespace dns_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

using Strings = std::vector<std::string>;

const sys::ResolvConf kHost{{"192.0.2.1"}, {"example.org"}, {"timeout:1"}};

runtime::DnsConfig dns_of(std::string_view spec, const std::string& cluster_dns = "10.43.0.10") {
  Options options;
  options.cluster_dns = cluster_dns;
  return pod_dns(*builders::typed_pod(std::string(spec)), options, kHost).config;
}

}  // namespace

TEST_CASE("the ClusterFirst DNS policy") {
  const Strings searches = {"default.svc.cluster.local", "svc.cluster.local", "cluster.local",
                            "example.org"};
  for (const char* spec : {"{}", "{dnsPolicy: ClusterFirst}",
                           "{hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet}"}) {
    INFO(spec);
    const auto dns = dns_of(spec);
    CHECK(dns.servers == Strings{"10.43.0.10"});
    CHECK(dns.searches == searches);
    CHECK(dns.options == Strings{"ndots:5"});
  }
}

TEST_CASE("the Default DNS policy") {
  for (const char* spec : {"{dnsPolicy: Default}", "{hostNetwork: true}",
                           "{hostNetwork: true, dnsPolicy: ClusterFirst}"}) {
    INFO(spec);
    const auto dns = dns_of(spec);
    CHECK(dns.servers == kHost.servers);
    CHECK(dns.searches == kHost.searches);
    CHECK(dns.options == kHost.options);
  }
  CHECK(dns_of("{}", "").servers == kHost.servers);  // a cluster without DNS
}

TEST_CASE("dnsConfig adds to the policy") {
  const auto none = dns_of(
      "{dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.7], searches: [a.example], options: "
      "[{name: ndots, value: '2'}, {name: edns0}]}}");
  CHECK(none.servers == Strings{"192.0.2.7"});
  CHECK(none.searches == Strings{"a.example"});
  CHECK(none.options == Strings{"ndots:2", "edns0"});

  const auto more = dns_of(
      "{dnsConfig: {nameservers: [192.0.2.7, 10.43.0.10], searches: [cluster.local, b.example], "
      "options: [{name: ndots, value: '1'}]}}");
  CHECK(more.servers == Strings{"10.43.0.10", "192.0.2.7"});
  CHECK(more.searches.size() == 5);
  CHECK(more.searches.back() == "b.example");
  CHECK(more.options == Strings{"ndots:1"});
}

TEST_CASE("excess name servers and search domains are omitted and reported") {
  Options options;
  const auto many =
      pod_dns(*builders::typed_pod("{dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.1, "
                                   "192.0.2.2, 192.0.2.3, 192.0.2.4]}}"),
              options, kHost);
  CHECK(many.config.servers.size() == 3);
  CHECK(many.warnings.at(0).second.ends_with("is: 192.0.2.1 192.0.2.2 192.0.2.3"));

  std::string searches;
  for (int i = 0; i < 33; ++i) searches += (i == 0 ? "d" : ", d") + std::to_string(i) + ".example";
  const auto long_list =
      pod_dns(*builders::typed_pod("{dnsPolicy: None, dnsConfig: {searches: [" + searches + "]}}"),
              options, kHost);
  CHECK(long_list.config.searches.size() == 32);
  CHECK(long_list.warnings.at(0).second.ends_with(" d31.example"));
  CHECK(pod_dns(*builders::typed_pod("{}"), options, kHost).warnings.at(0).first ==
        "MissingClusterDNS");
  CHECK(pod_dns(*builders::typed_pod("{dnsPolicy: Default}"), options, kHost).warnings.empty());
}

TEST_CASE("the host's resolv.conf is normalized for pods") {
  const auto from = [](const std::string& text, const char* spec = "{dnsPolicy: Default}") {
    return pod_dns(*builders::typed_pod(spec), Options(), sys::parse_resolv_conf(text)).config;
  };
  CHECK(from("search a.example\ndomain b.example").searches == Strings{"a.example"});
  CHECK(from("search old.example\nsearch .").searches.empty());
  CHECK(from("search a.example. . a.example # comment").searches == Strings{"a.example"});
  CHECK(from("search " + std::string(254, 'x') + " b").searches == Strings{"b"});
  CHECK(from("options ndots:1 edns0\noptions ndots:3").options == Strings{"edns0", "ndots:3"});
  CHECK(from("nameserver 192.0.2.1\nnameserver 192.0.2.1").servers == Strings{"192.0.2.1"});
  CHECK(from("", "{dnsPolicy: None, dnsConfig: {searches: ['.']}}").searches == Strings{"."});
}

}  // namespace dns_test
