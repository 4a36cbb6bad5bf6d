// kubectl cluster-info and its dump.
#include <fcntl.h>

#include <filesystem>

#include "output.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "streams.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

std::string service_link(const std::string& server, api::corev1::Service service) {
  if (const auto balancer = service.status().load_balancer().ingress()[0]; balancer.is_set()) {
    std::string links;
    for (const auto port : service.spec().ports()) {
      links +=
          fmt::format("http://{}:{} ", balancer.ip().empty() ? balancer.hostname() : balancer.ip(),
                      port.port());
    }
    return links;
  }
  const auto port = service.spec().ports()[0];
  const bool secure = port.name() == "https" || port.port() == 443;
  return fmt::format("{}/api/v1/namespaces/{}/services/{}{}{}{}/proxy", server, service.ns(),
                     secure ? "https:" : "", service.name(),
                     secure || !port.name().empty() ? ":" : "", port.name());
}

bool dumps_to_files(const Request& r) {
  return !r.options.output_directory.empty() && r.options.output_directory != "-";
}

// Writes to `name` in --output-directory, or else to standard output.
Result<Sink> open_dump(const Request& r, const std::string& name) {
  if (!dumps_to_files(r)) return Sink(print_piece);
  if (std::ranges::count(split(name, '/'), "..") != 0)
    return bad_request("invalid name from the server: " + name);
  const std::filesystem::path path = r.options.output_directory + "/" + name;
  std::error_code ec;  // open() fails too
  std::filesystem::create_directories(path.parent_path(), ec);
  const auto file = std::make_shared<UniqueFd>(
      ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666));
  if (!*file)
    return unavailable(
        errno_error(ec ? ec.value() : errno, "failed to create " + path.string()).message);
  return Sink(
      [file, path](std::string_view bytes) { return files::write_all(file->get(), bytes, path); });
}

Task<Result<api::Value>> dump_list(Session* s, client::Ref ref) {
  const std::string format = s->request.output.empty() ? "json" : s->request.output;
  SKIFF_CO_TRY(api::Value list, co_await s->get(client::path_of(ref)));
  SKIFF_CO_TRY(const std::string text, render(format, list));
  const std::string name =
      ref.resource == "replicationcontrollers" ? "replication-controllers" : ref.resource;
  SKIFF_CO_TRY(
      const Sink sink,
      open_dump(s->request, fmt::format("{}/{}.{}", ref.ns, name,
                                        format == "json" || format == "yaml" ? format : "txt")));
  SKIFF_CO_CHECK(sink(text));
  co_return list;
}

Task<Result<void>> dump_logs(Session* s, api::corev1::Pod pod) {
  SKIFF_CO_TRY(const Sink sink,
               open_dump(s->request, fmt::format("{}/{}/logs.txt", pod.ns(), pod.name())));
  const std::string path =
      client::path_of(client::resources::kPods.at(pod.ns(), pod.name()).sub("log"));
  for (const auto container : all_containers_of(pod)) {
    const std::string title =
        fmt::format("logs for container {} of pod {}/{}", container.name(), pod.ns(), pod.name());
    SKIFF_CO_CHECK(sink(fmt::format("==== START {} ====\n", title)));
    const auto copied = co_await stream_body(s, path + "?container=" + container.name(), sink);
    if (!copied) {
      SKIFF_CO_CHECK(sink(fmt::format("Request log error: {}\n", copied.error().message)));
      // Unlike a container that has no log yet, this leaves the dump incomplete.
      if (copied.error().code == Code::unavailable) s->report_error(copied.error());
    }
    SKIFF_CO_CHECK(sink(fmt::format("==== END {} ====\n", title)));
  }
  co_return Result<void>();
}

Task<Result<int>> dump_cluster(Session* s) {
  SKIFF_CO_CHECK(co_await dump_list(s, client::resources::kNodes));
  std::vector<std::string> namespaces = {"kube-system", s->ns};
  if (s->request.all_namespaces) {
    SKIFF_CO_TRY(const auto all, co_await s->client.list(client::resources::kNamespaces, {}));
    namespaces.clear();
    for (const client::ObjectPtr& one : all.items) namespaces.push_back(one->name());
  }
  const client::Ref lists[] = {{"", "v1", "events"},          {"", "v1", "replicationcontrollers"},
                               {"", "v1", "services"},        {"apps", "v1", "daemonsets"},
                               {"apps", "v1", "deployments"}, {"apps", "v1", "replicasets"}};
  for (const std::string& ns : namespaces) {
    for (const client::Ref& list : lists) SKIFF_CO_CHECK(co_await dump_list(s, list.in(ns)));
    SKIFF_CO_TRY(const api::Value pods, co_await dump_list(s, client::resources::kPods.in(ns)));
    for (const api::Value& pod : items_of(pods))
      SKIFF_CO_CHECK(co_await dump_logs(s, api::corev1::Pod(pod)));
  }
  if (dumps_to_files(s->request))
    print_out("Cluster info dumped to {}\n", s->request.options.output_directory);
  co_return 0;
}

}  // namespace

Task<Result<int>> run_cluster_info(Session* s) {
  const Request& r = s->request;
  if (!r.arguments.empty() && r.arguments[0] == "dump") co_return co_await dump_cluster(s);
  if (!r.arguments.empty() || !r.output.empty() || r.all_namespaces ||
      !r.options.output_directory.empty()) {
    co_return bad_request("expected cluster-info, or cluster-info dump [FLAGS]");
  }
  const client::Ref ref = client::resources::kServices.in(r.ns.empty() ? "kube-system" : r.ns);
  const client::ListOptions options{.label_selector = "kubernetes.io/cluster-service=true"};
  SKIFF_CO_TRY(const auto services, co_await s->client.list(ref, options));
  const std::string& server = s->client.access().server;
  print_out("Kubernetes control plane is running at {}\n", server);
  for (const client::ObjectPtr& object : services.items) {
    const api::corev1::Service service(object->root());
    const auto& title = service.labels()["kubernetes.io/name"];
    print_out("{} is running at {}\n", title.empty() ? service.name() : title,
              service_link(server, service));
  }
  print_out("\nTo further debug and diagnose cluster problems, use 'kubectl cluster-info dump'.\n");
  co_return 0;
}

}  // namespace skiff::kubectl
