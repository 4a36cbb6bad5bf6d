#include "aggregator/aggregator.hpp"

#include "proxy/service_resolver.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/apiregistration.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using api::apiregistrationv1::APIService;
using api::apiregistrationv1::APIServiceSpec;

constexpr Duration kRequestTimeout = 5s;
constexpr std::string_view kOwnGroup = "apiregistration.k8s.io";

}  // namespace

std::shared_ptr<http::Client> Aggregator::make_client(const Value& document) const {
  const APIServiceSpec spec(document);
  const auto service = spec.service();
  http::ClientOptions options;
  options.tls.identity = front_proxy_;
  options.tls.insecure_skip_verify = spec.insecure_skip_tls_verify();
  options.tls.server_name = service.name() + "." + service.namespace_() + ".svc";
  if (const auto pem = base64_decode(spec.ca_bundle())) options.tls.ca_pem = *pem;
  return std::make_shared<http::Client>(env_, std::move(options));
}

void Aggregator::apply(const store::Item& item, bool erased) {
  const std::string name = item.key.substr(item.key.rfind('/') + 1);
  const auto before = by_name_.find(name);
  const ApiServicePtr old = before == by_name_.end() ? nullptr : before->second;
  auto next = std::make_shared<ApiService>();
  if (!erased) {
    const auto parsed = registry::parse_item(item);
    if (!parsed) return;
    next->name = name;
    next->spec = APIService(*parsed).spec().json();
    next->available = api::is_condition_true(*parsed, "Available");
  }
  const APIServiceSpec spec(next->spec);
  const bool same_spec = old && old->spec == next->spec;
  if (same_spec && old->available == next->available) return;
  ++generation_;
  if (old && old->client) --remote_count_;
  if (erased) {
    by_name_.erase(name);
    return;
  }
  next->group = spec.group();
  next->version = spec.version();
  next->group_priority = static_cast<int>(spec.group_priority_minimum());
  next->version_priority = static_cast<int>(spec.version_priority());
  const bool is_local = next->group.empty() || next->group == kOwnGroup;
  if (spec.has_service() && !is_local) {
    next->client = same_spec ? old->client : make_client(next->spec);
    ++remote_count_;
  }
  by_name_.insert_or_assign(name, std::move(next));
}

void Aggregator::refresh() {
  const auto clear = [&] {
    by_name_.clear();
    remote_count_ = 0;
    ++generation_;
  };
  mirror_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
}

ApiServicePtr Aggregator::find(std::string_view group, std::string_view version) {
  refresh();
  const auto at = by_name_.find(std::string(version) + "." + std::string(group));
  return at == by_name_.end() ? nullptr : at->second;
}

ApiServicePtr Aggregator::remote(std::string_view group, std::string_view version) {
  refresh();
  if (remote_count_ == 0) return nullptr;
  ApiServicePtr found = find(group, version);
  return found && found->client ? found : nullptr;
}

std::vector<ApiServicePtr> Aggregator::remotes() {
  refresh();
  std::vector<ApiServicePtr> out;
  if (remote_count_ == 0) return out;
  for (const auto& [name, service] : by_name_) {
    if (service->client) out.push_back(service);
  }
  return out;
}

std::uint64_t Aggregator::generation() {
  refresh();
  return generation_;
}

Result<std::string> Aggregator::url_of(const ApiService& service) const {
  if (isolated_) return isolation_error();
  // It has the fields of a webhook's reference, except the path.
  const api::admissionregistrationv1::ServiceReference reference(
      APIServiceSpec(service.spec).service().json());
  SKIFF_TRY(const std::string endpoint, endpoint_of(registry_, reference));
  return "https://" + endpoint;
}

Task<Result<http::ClientResponse>> Aggregator::send_request(ApiServicePtr service, std::string path,
                                                            std::string accept) {
  SKIFF_CO_TRY(const std::string url, url_of(*service));
  http::ClientRequest request;
  request.url = url + path;
  request.timeout = kRequestTimeout;
  request.headers.add("Accept", std::move(accept));
  request.headers.add("X-Remote-User", "system:kube-aggregator");
  request.headers.add("X-Remote-Group", "system:masters");
  co_return co_await service->client->request(std::move(request));
}

void Aggregator::set_front_proxy(http::TlsIdentity identity) {
  front_proxy_ = std::move(identity);
  for (auto& [name, service] : by_name_) {
    if (!service->client) continue;
    auto next = std::make_shared<ApiService>(*service);
    next->client = make_client(next->spec);
    service = std::move(next);
  }
}

}  // namespace skiff::apiserver
