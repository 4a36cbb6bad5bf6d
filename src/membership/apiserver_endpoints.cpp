#include "skiff/membership/apiserver_endpoints.hpp"

#include <algorithm>

#include "skiff/api/schema.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/client/endpoints.hpp"
#include "skiff/membership/readiness.hpp"

namespace skiff::membership {
namespace {

std::string host_of(const std::string& address) {
  const auto url = http::Url::parse(address);
  return url ? url->host : "";
}

api::Value port_of(const std::string& address) {
  const auto url = http::Url::parse(address);
  return api::Value::object({{"name", "https"},
                             {"port", static_cast<std::int64_t>(url ? url->port : 6443)},
                             {"protocol", "TCP"}});
}

api::Value object(std::string_view version, std::string_view kind, std::string_view label,
                  std::string_view value) {
  api::Value metadata = api::Value::object({{"name", "kubernetes"}, {"namespace", "default"}});
  metadata.set("labels", api::Value::object({{label, value}}));
  api::Value doc = api::Value::object({{"apiVersion", version}, {"kind", kind}});
  doc.set("metadata", std::move(metadata));
  return doc;
}

api::Value endpoints_of(const std::vector<std::string>& addresses) {
  api::Value doc = object("v1", "Endpoints", "endpointslice.kubernetes.io/skip-mirror", "true");
  api::Value ips = api::Value::array();
  for (const std::string& a : addresses) ips.push_back(api::Value::object({{"ip", host_of(a)}}));
  api::Value subset = api::Value::object();
  subset.set("addresses", std::move(ips));
  subset.set("ports", api::Value::array({port_of(addresses.front())}));
  doc.set("subsets", api::Value::array({std::move(subset)}));
  return doc;
}

api::Value slice_of(const std::vector<std::string>& addresses) {
  api::Value doc =
      object("discovery.k8s.io/v1", "EndpointSlice", "kubernetes.io/service-name", "kubernetes");
  const bool v6 = host_of(addresses.front()).find(':') != std::string::npos;
  doc.set("addressType", v6 ? "IPv6" : "IPv4");
  api::Value list = api::Value::array();
  for (const std::string& a : addresses) {
    api::Value one = api::Value::object();
    one.set("addresses", api::Value::array({host_of(a)}));
    one.set("conditions", api::Value::object({{"ready", true}}));
    list.push_back(std::move(one));
  }
  doc.set("endpoints", std::move(list));
  doc.set("ports", api::Value::array({port_of(addresses.front())}));
  return doc;
}

Task<Result<void>> write_endpoints(registry::Registry* registry, std::vector<std::string> addresses,
                                   registry::LeadershipPtr leadership) {
  registry::WriteContext context;
  context.leadership = std::move(leadership);
  context.user = std::make_shared<registry::User>(
      registry::User{.name = "system:apiserver", .groups = {"system:masters"}});
  const api::Resource* kinds[] = {api::find_resource("", "v1", "endpoints"),
                                  api::find_resource("discovery.k8s.io", "v1", "endpointslices")};
  api::Value documents[] = {endpoints_of(addresses), slice_of(addresses)};
  for (int i = 0; i < 2; ++i) {
    registry::Target target{kinds[i], "default", "kubernetes", ""};
    const bool there = registry->get(target).has_value();
    Result<registry::Written> written = Error{};
    if (there) {
      written = co_await registry->update(std::move(target), std::move(documents[i]), context);
    } else {
      target.name.clear();
      written = co_await registry->create(std::move(target), std::move(documents[i]), context);
    }
    if (!written) co_return written.error();
  }
  co_return Result<void>();
}

}  // namespace

std::vector<std::string> usable_endpoints(std::vector<std::string> addresses,
                                          const std::string& own) {
  const auto own_port = http::Url::parse(own)->port;
  std::erase_if(addresses, [&](const std::string& address) {
    const auto url = http::Url::parse(address);
    return !url || url->port != own_port || url->host.starts_with("127.");
  });
  std::sort(addresses.begin(), addresses.end());
  return addresses;
}

std::vector<std::string> endpoint_urls(const api::Object& slice) {
  const api::discoveryv1::EndpointSlice view(slice.root());
  std::vector<std::string> out;
  for (const auto port : view.ports()) {
    for (const auto endpoint : view.endpoints()) {
      for (const std::string& a : endpoint.addresses()) {
        out.push_back("https://" + client::host_and_port(a, port.port()));
      }
    }
  }
  return out;
}

std::vector<std::string> published_servers(registry::Registry& registry) {
  const auto* kind = api::find_resource("discovery.k8s.io", "v1", "endpointslices");
  const auto slice = registry.get({kind, "default", "kubernetes", ""});
  return slice ? endpoint_urls(*registry::object_of(*slice)) : std::vector<std::string>();
}

Task<Result<void>> ApiServerEndpoints::sync(std::vector<std::string> members,
                                            registry::LeadershipPtr leadership) {
  std::vector<std::string> others = usable_endpoints(std::move(members), own_);
  std::erase(others, own_);
  const ReadinessQuery query;
  auto probing = probe_servers(&peers_, others, query);
  const std::vector<Readiness> results = co_await std::move(probing);
  const std::vector<std::string> current = published_servers(registry_);
  const std::set<std::string> failed_before = std::exchange(failed_, {});
  std::vector<std::string> wanted(1, own_);
  for (std::size_t i = 0; i < others.size(); ++i) {
    const std::string& server = others[i];
    if (!results[i].ready()) failed_.insert(server);
    const bool listed = std::ranges::count(current, server) > 0;
    if (results[i].ready() || (listed && !failed_before.contains(server))) {
      wanted.push_back(server);
    } else if (listed) {
      log::warn("app", "removing a server from the kubernetes Service",
                {{"server", server}, {"error", results[i].cause}});
    }
  }
  wanted = usable_endpoints(std::move(wanted), own_);
  if (wanted.empty() || (written_ && wanted == current)) co_return Result<void>();
  const Result<void> outcome = co_await write_endpoints(&registry_, std::move(wanted), leadership);
  written_ = outcome.has_value();
  co_return outcome;
}

}  // namespace skiff::membership
