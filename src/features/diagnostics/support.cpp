// `skiff support`: writes a support bundle.
#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>

#include <fstream>

#include "commands.hpp"
#include "relevant_jobs.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/check.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "support_bundle.hpp"
#include "support_lines.hpp"

namespace skiff::diagnostics {
namespace {

struct SupportArguments {
  cmdutil::ClusterSelector cluster;
  std::string output = "skiff-support.tar.gz";
};

// Secrets, ConfigMaps and custom resources are excluded. A message may mention only the names of
// objects that precede it, so Events are last.
struct ListedResource {
  const char* group;
  const char* plural;
};
constexpr ListedResource kResources[] = {{"", "nodes"},
                                         {"", "namespaces"},
                                         {"", "persistentvolumes"},
                                         {"", "persistentvolumeclaims"},
                                         {"", "services"},
                                         {"", "pods"},
                                         {"apps", "deployments"},
                                         {"apps", "statefulsets"},
                                         {"apps", "daemonsets"},
                                         {"batch", "jobs"},
                                         {"networking.k8s.io", "ingresses"},
                                         {"networking.k8s.io", "networkpolicies"},
                                         {"apiregistration.k8s.io", "apiservices"},
                                         {"coordination.k8s.io", "leases"},
                                         {"", "events"}};
constexpr std::streamoff kMaxLogBytes = 16 << 20;
constexpr const char* kOpenRcLog = "/var/log/skiff.log";

class Bundle {
 public:
  explicit Bundle(int fd) : archive_(archive_write_new()) {
    archive_write_add_filter_gzip(archive_);
    archive_write_set_format_pax_restricted(archive_);
    ok_ = archive_write_open_fd(archive_, fd) == ARCHIVE_OK;
  }
  ~Bundle() { archive_write_free(archive_); }
  Bundle(const Bundle&) = delete;
  Bundle& operator=(const Bundle&) = delete;

  void add(const std::string& name, const std::string& text) {
    archive_entry* entry = archive_entry_new();
    archive_entry_set_pathname(entry, ("skiff-support/" + name).c_str());
    archive_entry_set_size(entry, static_cast<la_int64_t>(text.size()));
    archive_entry_set_filetype(entry, AE_IFREG);
    archive_entry_set_perm(entry, 0600);
    ok_ = ok_ && archive_write_header(archive_, entry) == ARCHIVE_OK &&
          archive_write_data(archive_, text.data(), text.size()) ==
              static_cast<la_ssize_t>(text.size());
    archive_entry_free(entry);
  }
  Result<void> close() {
    ok_ = archive_write_close(archive_) == ARCHIVE_OK && ok_;
    if (ok_) return {};
    if (const int number = archive_errno(archive_); number > 0)
      return errno_error(number, "failed to write the support bundle");
    const char* reason = archive_error_string(archive_);
    return unavailable(reason != nullptr ? reason : "failed to write the support bundle");
  }

 private:
  archive* archive_;
  bool ok_ = true;
};

// "/apis/apps/v1/deployments" -> "apps-v1-deployments"
std::string name_of(std::string path) {
  path.resize(std::min(path.find('?'), path.size()));
  for (const std::string_view prefix : {"/apis/", "/api/", "/"}) {
    if (!path.starts_with(prefix)) continue;
    path.erase(0, prefix.size());
    break;
  }
  std::replace(path.begin(), path.end(), '/', '-');
  return path;
}

std::string host_checks() {
  std::string out;
  for (const sys::Finding& f : sys::check_host()) {
    out += (f.ok ? "ok    " : "MISS  ") + f.what + ": " + f.detail + '\n';
  }
  return out;
}

// The services' log of the last day, where systemd keeps it; "" without systemd.
Result<std::string> journal() {
  sys::Program journalctl{.timeout = 30s, .max_output_bytes = 64U << 20U};
  journalctl.argv = {"journalctl", "-u",    "skiff",     "-u", "skiff-control-plane",
                     "--since",    "-1d",   "--quiet",   "-o", "short-iso",
                     "-n",         "50000", "--no-pager"};
  const auto result = sys::run_program(journalctl);
  if (!result && result.error().code == Code::not_found) return std::string();
  if (!result) return result.error();
  if (result->status != 0) return unavailable(std::string(trim(result->errors)));
  return result->output;
}

// The whole lines in the last kMaxLogBytes of a file.
Result<std::string> end_of_log(const std::string& path) {
  std::ifstream in(path);
  if (!in) return errno_error(errno, "failed to open " + path);
  if (!in.seekg(-kMaxLogBytes, std::ios::end).ignore(kMaxLogBytes, '\n')) in.clear();  // shorter
  return std::string(std::istreambuf_iterator<char>(in), {});
}

// Writes the harmless parts of everything that can quote what users have written.
class Collector {
 public:
  // `bundle` outlives this. `program` is the executable file.
  Collector(Bundle& bundle, std::string_view program) : bundle_(bundle), text_(program) {}

  Task<void> add_cluster(client::HttpClient* client) {
    co_await add_objects(client);
    for (const auto& [path, file] : {std::pair("/version", "version.txt"),
                                     std::pair("/skiff/v1/status", "skiff-v1-status.json")}) {
      const auto report = co_await cmdutil::get_json(client, path);
      bundle_.add(file, report ? api::to_json(harmless_report(*report, text_), 1)
                               : report_omission(path, report.error()));
    }
    co_await add_lines(client, "/readyz?verbose", harmless_checks);
    co_await add_lines(client, "/livez?verbose", harmless_checks);
    co_await add_lines(client, "/metrics", harmless_metrics);
  }

  void add_logs(const cmdutil::ClusterTarget& target) {
    if (target.managed) return add_log("cluster-log.txt", end_of_log(target.managed->log_file()));
    if (target.root_cluster) return add_log("cluster-log.txt", target.root_cluster->needs_sudo());
    if (cmdutil::path_exists(kOpenRcLog)) return add_log("service-log.txt", end_of_log(kOpenRcLog));
    Result<std::string> log = journal();
    if (log && log->empty()) log = unavailable("this user sees no log of a skiff service here");
    add_log("journal.txt", log);
  }

  // Warns, and returns what the bundle has in place of `part`.
  std::string report_omission(std::string_view part, const Error& error) const {
    print_err("warning: the bundle lacks {}: {}\n", part, error.message);
    return fmt::format("unavailable: {}\n", text_.filter(error.message));
  }

 private:
  using LineFilter = std::string (*)(std::string_view, const PublicText&);

  Task<void> add_objects(client::HttpClient* client) {
    api::Value pods;
    for (const auto& [group, plural] : kResources) {
      const api::Resource& resource = *api::find_resource(group, "v1", plural);
      const std::string path = fmt::format("/{}/{}/{}", resource.group.empty() ? "api" : "apis",
                                           api::api_version_of(resource), plural);
      Task<Result<api::Value>> request = resource.is("batch", "jobs")
                                             ? read_relevant_jobs(client, path, 0, &pods)
                                             : cmdutil::get_json(client, path);
      auto list = co_await std::move(request);
      bundle_.add(name_of(path) + ".json",
                  list ? api::to_json(harmless_object(*list, *api::list_type(resource), text_), 1)
                       : report_omission(path, list.error()));
      if (list && resource.is("", "pods")) pods = std::move(*list);
    }
  }

  Task<void> add_lines(client::HttpClient* client, std::string path, LineFilter filter) {
    const auto response =
        co_await client->request({.url = path, .timeout = 30s, .max_body = api::kMaxListBytes});
    bundle_.add(name_of(path) + ".txt",
                response ? filter(response->body, text_) : report_omission(path, response.error()));
  }

  void add_log(const std::string& file, const Result<std::string>& log) {
    bundle_.add(file, log ? harmless_log(*log, text_) : report_omission("the log", log.error()));
  }

  Bundle& bundle_;
  PublicText text_;
};

Task<Result<void>> collect(Env env, SupportArguments arguments) {
  SKIFF_CO_TRY(const cmdutil::ClusterTarget target, arguments.cluster.select());
  SKIFF_CO_TRY(const std::string program, files::read("/proc/self/exe", SIZE_MAX / 2));
  // It has the cluster's objects and the service's log, which other local users may not read.
  const UniqueFd file(
      ::open(arguments.output.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
  if (!file) co_return errno_error(errno, "failed to create " + arguments.output);
  Bundle bundle(file.get());
  bundle.add("machine.txt", host_checks());
  Collector collector(bundle, program);
  // The bundle is most useful when the server is down, so continue without it.
  const auto client = co_await cmdutil::make_client(env, arguments.cluster);
  if (client) {
    co_await collector.add_cluster(client->get());
  } else {
    bundle.add("server.txt", collector.report_omission("the cluster's state", client.error()));
  }
  collector.add_logs(target);
  SKIFF_CO_CHECK(bundle.close());
  print_out(
      "{}\n"
      "The bundle has node and workload state, metrics and skiff's log. Of their text, it keeps\n"
      "only names, labels, addresses and skiff's own wording.\n",
      arguments.output);
  co_return Result<void>();
}

}  // namespace

Result<int> support_main(cmdutil::CommandLine& line) {
  SupportArguments arguments;
  arguments.cluster.add_flags(line);
  line.add("output", &arguments.output, "FILE", "output file (default {})", 'o');
  const char* usage =
      "usage: skiff support [FLAGS]\n\n"
      "Writes a support bundle with diagnostics and without secrets.\n";
  SKIFF_CHECK(line.parse(usage));
  return cmdutil::run_task([arguments](Env env) { return collect(env, arguments); });
}

}  // namespace skiff::diagnostics
