// Translates commands and flags.
#include "translation.hpp"

#include <fmt/format.h>

#include <cstdio>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "up_arguments.hpp"

namespace skiff::localcluster {
namespace {

enum class FlagMeaning : std::uint8_t {
  cluster,  // its name
  nodes,    // the number of all nodes
  agents,   // the number of nodes besides the first server
  servers,
  configuration,  // a file
  port,
  api_port,  // [HOST:]PORT
  mount,
  k3s_argument,
  cpus,
  memory,
  renamed,      // `text` is the flag of `skiff up`
  unsupported,  // `text` says why
  unsupported_switch,
};

struct ForeignFlag {
  std::string_view spellings;  // separated by spaces
  FlagMeaning meaning;
  std::string_view text = {};
};

constexpr ForeignFlag kForeignFlags[] = {
    {"--name --profile --cluster", FlagMeaning::cluster},
    {"--nodes -n", FlagMeaning::nodes},
    {"--agents -a", FlagMeaning::agents},
    {"--servers -s", FlagMeaning::servers},
    {"--config", FlagMeaning::configuration},
    {"--ports", FlagMeaning::port},
    {"--volume -v --mount-string", FlagMeaning::mount},
    {"--k3s-arg", FlagMeaning::k3s_argument},
    {"--api-port --apiserver-port", FlagMeaning::api_port},
    {"--listen-address", FlagMeaning::renamed, "--address"},
    {"--registry-config", FlagMeaning::renamed, "--registries"},
    {"--driver --vm-driver --container-runtime", FlagMeaning::unsupported,
     "not needed; skiff has its own container runtime"},
    {"--image -i --kubernetes-version", FlagMeaning::unsupported,
     "choose the version of Kubernetes with --emulated-version"},
    {"--wait --timeout --wait-timeout", FlagMeaning::unsupported,
     "not needed; skiff up returns when the nodes are ready"},
    {"--registry-create", FlagMeaning::unsupported,
     "not needed; each cluster has a registry, which skiff ls shows"},
    {"--cpus", FlagMeaning::cpus},
    {"--memory", FlagMeaning::memory},
    {"--servers-memory --agents-memory", FlagMeaning::unsupported,
     "use --node-size, as in --node-size=memory=2Gi,node-1:memory=4Gi"},
    {"--addons", FlagMeaning::unsupported,
     "Ingress, metrics, storage, a registry and a dashboard are built in; use Helm for others"},
    {"--ha", FlagMeaning::unsupported_switch, "only the first node of a local cluster is a server"},
    {"--mount --no-lb --retain --rootless --force", FlagMeaning::unsupported_switch, "not needed"},
};

// The tools give some spellings different meanings, which the value tells apart.
std::optional<ForeignFlag> find_foreign_flag(std::string_view spelling, std::string_view value,
                                             bool creates) {
  const bool is_mapping = value.find(':') != std::string_view::npos;
  if (is_mapping && (spelling == "-p" || spelling == "--port")) spelling = "--ports";
  if (spelling == "-p" || (!creates && spelling == "-n")) spelling = "--name";
  if (spelling == "-c") spelling = creates ? "--config" : "--name";
  for (const ForeignFlag& flag : kForeignFlags) {
    if (std::ranges::count(split(flag.spellings, ' '), spelling) != 0) return flag;
  }
  return std::nullopt;
}

// minikube's units are powers of two, and a number alone is in megabytes.
std::string memory_quantity(const std::string& size) {
  const std::size_t unit = size.find_first_of("kmgKMG");
  return unit == std::string::npos ? size + "Mi"
                                   : size.substr(0, unit) + upper(size.substr(unit, 1)) + "i";
}

// A command line of kind, k3d or minikube.
class ForeignArguments {
 public:
  // `creates`: whether the command creates a cluster.
  ForeignArguments(std::span<const std::string> args, bool creates) : creates_(creates) {
    for (std::size_t i = 0; i < args.size(); ++i) {
      if (args[i] == "--" && creates) {
        const auto rest = args.subspan(i + 1);
        translation.server_flags.insert(translation.server_flags.end(), rest.begin(), rest.end());
        break;
      }
      if (!args[i].starts_with('-')) {
        positional.push_back(args[i]);
      } else if (add_flag(args[i], i + 1 < args.size() ? args[i + 1] : "")) {
        ++i;
      }
    }
  }

  Translation translation;
  std::vector<std::string> positional;
  bool all = false;
  std::vector<std::string> known_flags;  // as they were spelled

 private:
  // Returns whether `next` is the flag's value.
  bool add_flag(const std::string& argument, const std::string& next) {
    if (argument == "--all" || (argument == "-a" && !creates_)) {
      all = true;
      return false;
    }
    const std::size_t equals = argument.find('=');
    const std::string spelling = argument.substr(0, equals);
    std::string value = equals == std::string::npos ? next : argument.substr(equals + 1);
    const auto flag = find_foreign_flag(spelling, value, creates_);
    const bool is_switch = (flag && flag->meaning == FlagMeaning::unsupported_switch) ||
                           spelling == "--yes" || spelling == "-y";
    const bool takes_next = equals == std::string::npos && !is_switch && !next.empty() &&
                            (!next.starts_with('-') || spelling == "--k3s-arg");
    if (equals == std::string::npos && !takes_next) value.clear();
    if (flag) known_flags.push_back(flag->meaning == FlagMeaning::port ? "--ports" : spelling);
    if (flag && (creates_ || flag->meaning == FlagMeaning::cluster)) {
      translate_flag(*flag, spelling, value);
    } else if (creates_ && spelling.starts_with("--") && is_up_flag(spelling.substr(2))) {
      translation.flags.push_back(value.empty() ? spelling : spelling + "=" + value);
    } else {
      translation.notes.push_back(spelling + ": not translated");
    }
    return takes_next;
  }

  void translate_flag(const ForeignFlag& flag, const std::string& spelling,
                      const std::string& value) {
    Translation& t = translation;
    const std::int64_t count = parse_integer<std::uint16_t>(value).value_or(0);
    switch (flag.meaning) {
      case FlagMeaning::cluster:
        t.cluster = value;
        break;
      case FlagMeaning::nodes:
        t.flags.push_back("--nodes=" + value);
        break;
      case FlagMeaning::agents:
        t.nodes = std::max<std::int64_t>(t.nodes, 1) + count;
        break;
      case FlagMeaning::servers:
        t.nodes = std::max<std::int64_t>(t.nodes, 1) + count - 1;
        if (count > 1)
          t.notes.push_back(spelling + ": only the first node of a local cluster is a server");
        break;
      case FlagMeaning::configuration:
        add_file(value);
        break;
      case FlagMeaning::port:
        for (const std::string_view port : split(value, ',')) t.add_port(port);
        break;
      case FlagMeaning::api_port:
        add_api_port(spelling, value);
        break;
      case FlagMeaning::mount:
        t.add_mount(value);
        break;
      case FlagMeaning::k3s_argument:
        t.add_k3s_argument(value);
        break;
      case FlagMeaning::cpus:
      case FlagMeaning::memory:
        if (value == "max" || value == "no-limit") break;  // the default
        t.flags.push_back(flag.meaning == FlagMeaning::cpus
                              ? "--node-size=cpu=" + value
                              : "--node-size=memory=" + memory_quantity(value));
        break;
      case FlagMeaning::renamed:
        t.flags.push_back(std::string(flag.text) + "=" + value);
        break;
      case FlagMeaning::unsupported:
      case FlagMeaning::unsupported_switch:
        t.notes.push_back(spelling + ": " + std::string(flag.text));
        break;
    }
  }

  void add_api_port(const std::string& spelling, const std::string& value) {
    const std::size_t colon = value.rfind(':');
    translation.flags.push_back("--port=" + value.substr(colon + 1));
    if (colon == std::string::npos || colon == 0) return;
    const std::string host = value.substr(0, colon);
    if (netlink::IpAddress::parse(host)) return translation.flags.push_back("--address=" + host);
    translation.server_flags.push_back("--tls-san=" + host);
    translation.notes.push_back(spelling + ": listens on 127.0.0.1 unless you add --address");
  }

  void add_file(const std::string& file) {
    const Result<std::string> text = files::read(file == "-" ? "/dev/stdin" : file);
    const Result<api::Value> document = text ? api::parse_yaml(*text) : text.error();
    if (!document) {
      translation.notes.push_back(file + ": " + document.error().message);
    } else if (is_foreign_configuration(*document)) {
      translation.add_configuration(*document);
    } else {
      translation.flags.push_back("--file=" + file);
    }
  }

  bool creates_;
};

// What the rest of the command line becomes.
enum class Operands : std::uint8_t {
  new_cluster,  // NAME and the flags of `skiff up`
  clusters,     // NAME... or --all
  each,         // one command for each, with --cluster
  none,         // only --cluster
  no_cluster,
};

struct ForeignCommand {
  std::string_view spellings;  // separated by commas; the first match counts
  std::string_view command;
  Operands operands;
  std::string_view note = {};
};

constexpr ForeignCommand kForeignCommands[] = {
    {"create cluster,cluster create,start,up", "up", Operands::new_cluster},
    {"delete cluster,delete clusters,cluster delete,delete,down", "down", Operands::clusters},
    {"cluster start", "start", Operands::clusters},
    {"cluster stop,stop", "stop", Operands::clusters},
    {"pause", "pause", Operands::clusters},
    {"unpause,resume", "resume", Operands::clusters},
    {"status", "status", Operands::none},
    {"dashboard", "open", Operands::none},
    {"get clusters,cluster list,cluster ls,profile list,list", "ls", Operands::no_cluster},
    {"get kubeconfig,export kubeconfig,kubeconfig,update-context", "up", Operands::clusters,
     "it adds the context to your kubeconfig, or to the file of --kubeconfig"},
    {"get nodes,node list", "kubectl get nodes", Operands::no_cluster,
     "it lists those of the current context"},
    {"export logs,logs", "support", Operands::none},
    {"load docker-image,image import,image load,cache add", "image load", Operands::each},
    {"load image-archive", "image import", Operands::each},
    {"image rm,image remove,cache delete", "image rm", Operands::each},
    {"image pull", "image pull", Operands::each},
    {"image list,image ls", "image ls", Operands::none},
    {"docker-env,podman-env,image build,load", "image load IMAGE", Operands::none,
     "build with Docker or Podman first, or push to the registry that skiff ls shows"},
    {"service,tunnel,ip", "ls", Operands::no_cluster,
     "Ingress, LoadBalancer and NodePort ports are always forwarded; it lists them"},
    {"registry", "ls", Operands::no_cluster, "each cluster has a registry; it shows the address"},
    {"addons", "status", Operands::none,
     "Ingress, metrics, storage, a registry and a dashboard are built in; use Helm for others"},
    {"ssh", "node shell node-1", Operands::none},
    {"node stop", "node stop node-N", Operands::none},
    {"node start", "node start node-N", Operands::none},
    {"version", "version", Operands::no_cluster},
    {"node add,node create,node delete", "up NAME --nodes=N", Operands::no_cluster},
    {"mount", "up NAME --mounts=SOURCE:TARGET", Operands::no_cluster, "stop the cluster first"},
};

std::string command_line(std::string_view command, std::span<const std::string> words) {
  std::string out = "\n  skiff " + std::string(command);
  for (const std::string& word : words) {
    const std::size_t equals = word.starts_with("--") ? word.find('=') : std::string::npos;
    out += " " + cmdutil::one_line(cmdutil::shell_word(word.substr(0, equals)));
    if (equals != std::string::npos)
      out += "=" + cmdutil::one_line(cmdutil::shell_word(word.substr(equals + 1)));
  }
  return out;
}

std::string up_command_line(const Translation& t) {
  std::vector<std::string> words;
  if (!t.cluster.empty()) words.push_back(t.cluster);
  if (t.nodes > 1) words.push_back("--nodes=" + std::to_string(t.nodes));
  for (const std::string& flag : t.flags) {
    if (std::ranges::count(words, flag) == 0) words.push_back(flag);  // nodes repeat their mounts
  }
  if (!t.server_flags.empty()) words.emplace_back("--");
  words.insert(words.end(), t.server_flags.begin(), t.server_flags.end());
  return command_line("up", words);
}

std::string translation_text(const std::string& commands, const std::vector<std::string>& notes) {
  std::string out = "the equivalent in skiff is:" + commands;
  for (const std::string& note : notes) out += "\nnote: " + cmdutil::one_line(note);
  return out;
}

std::string translate_arguments(const ForeignCommand& command, ForeignArguments a) {
  Translation& t = a.translation;
  std::vector<std::string> words;
  std::string lines;
  switch (command.operands) {
    case Operands::new_cluster:
      if (!a.positional.empty()) t.cluster = a.positional.front();
      lines = up_command_line(t);
      break;
    case Operands::clusters:
      words = a.positional;
      if (!t.cluster.empty()) words.push_back(t.cluster);
      if (a.all) words = {"--all"};
      lines = command_line(command.command, words);
      break;
    case Operands::each:
    case Operands::none:
      if (!t.cluster.empty()) words.push_back("--cluster=" + t.cluster);
      if (command.operands == Operands::none || a.positional.empty()) {
        lines = command_line(command.command, words);
        break;
      }
      for (const std::string& operand : a.positional) {
        const bool is_archive = operand.ends_with(".tar");
        words.push_back(operand);
        lines += command_line(is_archive ? "image import" : command.command, words);
        words.pop_back();
      }
      break;
    case Operands::no_cluster:
      lines = command_line(command.command, words);
      break;
  }
  if (!command.note.empty()) t.notes.emplace_back(command.note);
  return translation_text(lines, t.notes);
}

// The command that `words` begin with, and its arguments.
std::optional<std::pair<ForeignCommand, ForeignArguments>> parse_leading_command(
    std::span<const std::string> words) {
  for (const ForeignCommand& command : kForeignCommands) {
    for (const std::string_view spelling : split(command.spellings, ',')) {
      const std::size_t length = split(spelling, ' ').size();
      if (words.size() < length || join(words.first(length), " ") != spelling) continue;
      const bool creates = command.operands == Operands::new_cluster;
      std::vector<std::string> rest(words.begin() + std::ssize(split(spelling, ' ')), words.end());
      // Only there is -n a node, and not kind's name of the cluster.
      if (spelling == "ssh") std::ranges::replace(rest, std::string("-n"), std::string("--node"));
      ForeignArguments arguments(rest, creates);
      // minikube's delete and logs take no operands, unlike kubectl's.
      if ((spelling == "delete" || spelling == "logs") && !arguments.positional.empty()) continue;
      return std::pair(command, std::move(arguments));
    }
  }
  return std::nullopt;
}

// The same, but flags may come first, as in `minikube -p shop start`.
std::optional<std::pair<ForeignCommand, ForeignArguments>> parse_foreign_command(
    std::vector<std::string> words) {
  for (std::size_t moved = 0; moved < words.size() && words[0].starts_with('-');) {
    const bool has_next_value =
        words[0].find('=') == std::string::npos && words.size() > 1 && !words[1].starts_with('-');
    const int length = has_next_value ? 2 : 1;
    std::ranges::rotate(words, words.begin() + length);
    moved += static_cast<std::size_t>(length);
  }
  return parse_leading_command(words);
}

// The names of the hidden commands. After the name of a tool, its own command follows.
constexpr std::string_view kForeignCommandNames[] = {
    "kind",       "k3d",      "minikube", "addons",     "cluster", "create", "dashboard", "delete",
    "docker-env", "get",      "ip",       "kubeconfig", "list",    "load",   "logs",      "mount",
    "profile",    "registry", "service",  "ssh",        "tunnel",  "unpause"};
constexpr std::size_t kToolNameCount = 3;

int print_translation(std::size_t index, std::vector<std::string> words) {
  const std::string name(kForeignCommandNames[index]);
  if (index >= kToolNameCount) words.insert(words.begin(), name);
  std::string text = "skiff --help lists the commands";
  if (auto found = parse_foreign_command(words)) {
    text = translate_arguments(found->first, std::move(found->second));
  } else if (name == "create" || name == "delete" || name == "get" || name == "logs") {
    text = translation_text(command_line("kubectl", words), {});
  }
  std::fprintf(stderr, "skiff: unknown command \"%s\"; %s\n", name.c_str(), text.c_str());
  return 1;
}

template <std::size_t Index>
int foreign_command_main(std::vector<std::string> args) {
  return print_translation(Index, std::move(args));
}

template <std::size_t... Indexes>
std::vector<Feature::Command> make_foreign_commands(std::index_sequence<Indexes...>) {
  return {Feature::Command{std::string(kForeignCommandNames[Indexes]),
                           foreign_command_main<Indexes>}...};
}

}  // namespace

Error foreign_configuration_error(const std::string& file, api::Value document,
                                  const std::string& cluster) {
  Translation t;
  t.cluster = cluster;
  t.add_configuration(std::move(document));
  return bad_request(file + " is a configuration of another tool; " +
                     translation_text(up_command_line(t), t.notes));
}

Error with_translation(Error error, const std::string& command, const cmdutil::Flags& own,
                       const std::vector<std::string>& args) {
  std::vector<std::string> words = args;
  words.insert(words.begin(), command);
  auto found = parse_foreign_command(words);
  const auto is_own = [&](const std::string& spelling) {
    return (spelling.starts_with("--") && own.has(spelling.substr(2))) ||
           (spelling == "-n" && own.has("nodes"));
  };
  if (!found || std::ranges::all_of(found->second.known_flags, is_own)) return error;
  return bad_request("these flags are another tool's; " +
                     translate_arguments(found->first, std::move(found->second)));
}

std::vector<Feature::Command> foreign_commands() {
  return make_foreign_commands(std::make_index_sequence<std::size(kForeignCommandNames)>());
}

}  // namespace skiff::localcluster
